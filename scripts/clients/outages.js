// Starts a client of kafkajs for each line of its input. See TestOutages in internal/test/clusterchaos.
//
//   node outages.js HOST:PORT,…
const { createInterface } = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');
const { Kafka, Partitioners, logLevel } = require('kafkajs');

const metadataMaxAge = 5000;

function complain(name, error) {
  console.error(`${new Date().toISOString()} ${name}: ${error}`);
}

// The library leaves it to the application to repeat the calls with which a client begins.
async function repeat(name, call) {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      complain(name, error);
      await sleep(500);
    }
  }
}

async function produce(kafka, name, topic) {
  const producer = kafka.producer({ metadataMaxAge, createPartitioner: Partitioners.DefaultPartitioner });
  await repeat(name, () => producer.connect());
  setInterval(() => {
    const key = `${name}/${Date.now()}`;
    producer.send({ topic, messages: [{ key, value: key }] }).then(
      () => console.log(name, key),
      error => complain(name, error),
    );
  }, 500);
}

async function consume(kafka, name, topic) {
  const consumer = kafka.consumer({ groupId: name, metadataMaxAge });
  const topics = [topic.startsWith('^') ? new RegExp(topic) : topic];
  await repeat(name, () => consumer.connect());
  await repeat(name, () => consumer.subscribe({ topics, fromBeginning: true }));
  await consumer.run({ eachMessage: async ({ message }) => console.log(name, message.key.toString()) });
}

createInterface({ input: process.stdin }).on('line', line => {
  const [name, kind, topic] = line.split(' ');
  const logCreator = () => entry => complain(name, `${entry.log.message} ${entry.log.error ?? ''}`);
  const kafka = new Kafka({ clientId: name, brokers: process.argv[2].split(','), logLevel: logLevel.ERROR, logCreator });
  const start = { producer: produce, consumer: consume }[kind];
  start(kafka, name, topic).catch(error => complain(name, error));
});
