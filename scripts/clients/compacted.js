// Prints the offset and the key of each committed record of a topic with kafkajs, and ends a little
// after the key "last".
//
//   node compacted.js HOST:PORT TOPIC FETCH_BYTES
// @ts-check
const { Kafka, logLevel } = require('kafkajs');

/** Milliseconds after the last record, to show that none comes twice. */
const linger = 2000;

/**
 * @param {string} broker
 * @param {string} topic
 * @param {number} maxBytesPerPartition
 * @returns {Promise<void>}
 */
async function read(broker, topic, maxBytesPerPartition) {
  const kafka = new Kafka({ brokers: [broker], logLevel: logLevel.NOTHING });
  const consumer = kafka.consumer({ groupId: `read-${process.pid}`, maxBytesPerPartition, maxWaitTimeInMs: linger / 4 });
  consumer.on(consumer.events.CRASH, ({ payload }) => fail(payload.error));
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    eachMessage: async ({ message }) => {
      console.log(`${message.offset} ${message.key}`);
      if (String(message.key) === 'last') setTimeout(() => process.exit(0), linger);
    },
  });
}

/**
 * @param {unknown} error
 * @returns {never}
 */
function fail(error) {
  console.error(error);
  process.exit(1);
}

read(process.argv[2], process.argv[3], Number(process.argv[4])).catch(fail);
