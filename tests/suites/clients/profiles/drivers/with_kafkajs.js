// The driver of kafkajs. ../README.md describes its command line.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import { Kafka, logLevel } from "kafkajs";

const topic = "orders";
const [role, brokers, ...pairs] = process.argv.slice(2);
const settings = new Map(pairs.map((pair) => [pair.split("=")[0], pair.split("=")[1]]));

/**
 * Removes a setting, so that `ready` can tell which ones the client lacks.
 * @param {string} key
 */
function take(key) {
  const value = settings.get(key);
  settings.delete(key);
  return value;
}

function ready() {
  for (const key of settings.keys()) {
    console.log("lacks", key);
    process.exit();
  }
  console.log("ready");
}

const kafka = new Kafka({
  brokers: brokers.split(","),
  clientId: take("client.id"),
  logLevel: logLevel.WARN,
  logCreator: () => (entry) => console.error(entry.log.timestamp, entry.log.message, entry.log.error ?? ""),
});

async function produce() {
  // The defaults are acks=all and Java's hash.
  take("acks");
  take("partitioner.class");
  const retries = take("retries");
  const producer = kafka.producer({
    idempotent: take("enable.idempotence") === "true",
    retry: retries ? { retries: Number(retries) } : undefined,
  });
  await producer.connect();
  ready();
  const sends = [];
  for await (const line of createInterface({ input: process.stdin })) {
    const [value, key] = line.split(" ");
    sends.push(
      producer.send({ topic, messages: [{ key, value }] }).then(
        () => console.log("acked", value),
        (error) => console.log("failed", value, error.message),
      ),
    );
  }
  await Promise.all(sends);
  await producer.disconnect();
}

async function consume() {
  const work = Number(take("work.ms"));
  const failsAt = take("fail.at");
  const commits = take("commit") === "after";
  const consumer = kafka.consumer({
    groupId: "billing",
    sessionTimeout: Number(take("session.timeout.ms")) || undefined,
    rebalanceTimeout: Number(take("max.poll.interval.ms")) || undefined,
    readUncommitted: take("isolation.level") === "read_uncommitted",
  });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: take("auto.offset.reset") === "earliest" });
  ready();
  await consumer.run({
    autoCommit: !commits,
    eachMessage: async ({ partition, message }) => {
      console.log(`began ${message.value}`);
      if (`${message.value}` === failsAt) {
        consumer.disconnect().then(() => process.exit());
        throw new Error("the application fails");
      }
      await sleep(work);
      console.log(`processed ${message.value}`);
      if (commits) await consumer.commitOffsets([{ topic, partition, offset: `${Number(message.offset) + 1}` }]);
    },
  });
}

await (role === "produce" ? produce() : consume());
