// Produces a record with kafkajs, or consumes one in a group.
//
//   node refused.js HOST:PORT producer|transaction|group NAME
// @ts-check
const { Kafka, logLevel } = require('kafkajs');

const [broker, role, name] = process.argv.slice(2);
const kafka = new Kafka({ brokers: [broker], logLevel: logLevel.NOTHING });

/** @returns {Promise<void>} */
async function produce() {
  const transactionalId = role === 'transaction' ? name : undefined;
  const producer = kafka.producer({ idempotent: true, maxInFlightRequests: 1, transactionalId });
  const record = { topic: 'events', messages: [{ value: 'event' }] };
  await producer.connect();
  if (transactionalId) {
    const transaction = await producer.transaction();
    await transaction.send(record);
    await transaction.commit();
  } else {
    await producer.send(record);
  }
  process.exit(0);
}

/** @returns {Promise<void>} */
async function consume() {
  const consumer = kafka.consumer({ groupId: name });
  consumer.on(consumer.events.CRASH, ({ payload }) => fail(payload.error));
  await consumer.connect();
  await consumer.subscribe({ topic: 'events', fromBeginning: true });
  await consumer.run({ eachMessage: () => process.exit(0) });
}

/**
 * @param {unknown} error
 * @returns {never}
 */
function fail(error) {
  console.error(error);
  process.exit(1);
}

(role === 'group' ? consume() : produce()).catch(fail);
