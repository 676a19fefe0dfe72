// The driver of kafkajs. ../README.md describes its command line.
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import { Kafka, logLevel } from "kafkajs";

// Each connection looks at its empty queue every millisecond. That has no effect, and is slow to simulate.
const queue = createRequire(import.meta.url)("kafkajs/src/network/requestQueue").prototype;
const scheduleCheck = queue.scheduleCheckPendingRequests;
queue.scheduleCheckPendingRequests = function () {
  if (this.pending.length > 0 || this.throttledUntil > Date.now()) scheduleCheck.call(this);
};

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

/**
 * The options whose settings are given, because kafkajs would not replace `undefined` with its default everywhere.
 * @param {Record<string, string>} keys Java's key for each option.
 */
function numbers(keys) {
  const given = Object.entries(keys).filter(([, key]) => settings.has(key));
  return Object.fromEntries(given.map(([option, key]) => [option, Number(take(key))]));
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
  ...numbers({ requestTimeout: "request.timeout.ms", connectionTimeout: "socket.connection.setup.timeout.ms" }),
  logLevel: logLevel.INFO,
  logCreator: () => (entry) => console.error(entry.log.message, entry.log.error ?? ""),
});

async function produce() {
  // The default is Java's hash.
  take("partitioner.class");
  const acks = { 0: 0, 1: 1 }[take("acks") ?? "all"];
  const options = { acks, ...numbers({ timeout: "produce.timeout.ms" }) };
  const producer = kafka.producer({
    idempotent: take("enable.idempotence") === "true",
    retry: numbers({ retries: "retries", initialRetryTime: "retry.backoff.ms", maxRetryTime: "retry.backoff.max.ms" }),
    ...numbers({
      maxInFlightRequests: "max.in.flight.requests.per.connection",
      metadataMaxAge: "metadata.max.age.ms",
      transactionTimeout: "transaction.timeout.ms",
    }),
  });
  await producer.connect();
  ready();
  const sends = [];
  for await (const line of createInterface({ input: process.stdin })) {
    const [value, key] = line.split(" ");
    sends.push(
      producer.send({ topic, messages: [{ key, value }], ...options }).then(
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
  const options = numbers({ autoCommitInterval: "auto.commit.interval.ms" });
  if (settings.get("partition.assignment.strategy") === "roundrobin") take("partition.assignment.strategy");
  const consumer = kafka.consumer({
    groupId: "billing",
    ...numbers({
      sessionTimeout: "session.timeout.ms",
      heartbeatInterval: "heartbeat.interval.ms",
      rebalanceTimeout: "max.poll.interval.ms",
      metadataMaxAge: "metadata.max.age.ms",
      maxWaitTimeInMs: "fetch.max.wait.ms",
      minBytes: "fetch.min.bytes",
    }),
    readUncommitted: take("isolation.level") === "read_uncommitted",
  });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: take("auto.offset.reset") === "earliest" });
  ready();
  await consumer.run({
    autoCommit: !commits,
    ...options,
    eachMessage: async ({ partition, message }) => {
      console.log(`began ${message.value}`);
      if (`${message.value}` === failsAt) {
        consumer.disconnect().then(() => process.exit());
        throw new Error("the application fails");
      }
      await sleep(work);
      console.log(`processed ${message.value}`);
      if (commits) {
        const offsets = [{ topic, partition, offset: `${Number(message.offset) + 1}` }];
        await consumer.commitOffsets(offsets).catch((error) => console.error(error.message));
      }
    },
  });
}

if (role === "produce") await produce();
else if (role === "consume") await consume();
else await (await import("./kafkajs_defaults.js")).printDefaults(brokers.split(","));
