// Seeks with KafkaJS. seek.go describes the arguments and the output.
"use strict";

const { Kafka, logLevel } = require("kafkajs");

const [, , , bootstrap, topic, offset, time] = process.argv;
const connectionTimeout = 30_000; // as in consumers.js
const kafka = new Kafka({ brokers: [bootstrap], connectionTimeout, logLevel: logLevel.NOTHING });

/**
 * Prints the record at an offset. KafkaJS reads only as a member of a group.
 * @param {string} offset
 * @returns {Promise<void>}
 */
async function printRecord(offset) {
  const consumer = kafka.consumer({ groupId: `seek-kafkajs-${offset}` });
  await consumer.connect();
  await consumer.subscribe({ topic });

  const line = await new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error));
    consumer.run({ eachMessage: async ({ message }) => resolve(`${message.offset} ${message.value?.length}`) }).catch(reject);
    consumer.seek({ topic, partition: 0, offset });
  });
  console.log(line);
  await consumer.disconnect();
}

/** @returns {Promise<void>} */
async function main() {
  const admin = kafka.admin();
  await admin.connect();
  console.log((await admin.listTopics()).sort().join(" "));
  const [atTime] = await admin.fetchTopicOffsetsByTimestamp(topic, Number(time));
  await admin.disconnect();

  await printRecord(offset);
  await printRecord(atTime.offset);

  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic, messages: [{ value: "value" }] }).catch((error) => console.log(error.type));
  await producer.disconnect();
}

main();
