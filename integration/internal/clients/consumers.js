// Consumers that use KafkaJS, which checks no CRC. doc.go describes the arguments and the output.
"use strict";

const { createHash } = require("node:crypto");
const { readFileSync } = require("node:fs");
const { Kafka } = require("kafkajs");

/**
 * Writes one event.
 * @param {string} kind
 * @param {string} topic
 * @param {string} detail
 * @returns {void}
 */
function report(kind, topic, detail) {
  process.stdout.write(`${kind} ${topic} ${detail.replace(/\s+/g, " ")}\n`);
}

/**
 * Starts a consumer, and replaces it after a crash from which KafkaJS does not recover itself.
 * @param {Kafka} kafka
 * @param {string} groupId
 * @param {string} topic
 * @returns {Promise<void>}
 */
async function consume(kafka, groupId, topic) {
  const consumer = kafka.consumer({ groupId });
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    report(payload.restart ? "restart" : "error", topic, `crash: ${payload.error}`);
    if (!payload.restart) {
      setTimeout(start, 1000, kafka, groupId, topic);
    }
  });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    eachMessage: async ({ partition, message }) => {
      const checksum = createHash("sha256").update(message.value ?? "").digest("hex");
      report("record", topic, `${partition} ${message.offset} ${checksum}`);
    },
  });
}

/**
 * Runs consume, and reports the exception that ends it.
 * @param {Kafka} kafka
 * @param {string} groupId
 * @param {string} topic
 * @returns {void}
 */
function start(kafka, groupId, topic) {
  consume(kafka, groupId, topic).catch((error) => report("fatal", topic, String(error)));
}

const [, , , bootstrap, certificate, group, ...topics] = process.argv;
const ssl = certificate ? { ca: readFileSync(certificate) } : false;
const connectionTimeout = 30_000; // a busy test machine takes longer than the default of one second
for (const topic of topics) {
  start(new Kafka({ brokers: [bootstrap], ssl, connectionTimeout }), `${group}-${topic}`, topic);
}
