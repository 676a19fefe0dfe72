// Orders are sent, billed and checked, with a broker of the test's own.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { Kafka, logLevel } from "kafkajs";

import { History, startBroker } from "./faultline.js";

const broker = await startBroker();
after(broker.stop);

test("every order is billed once", async (context) => {
  const directory = mkdtempSync(join(tmpdir(), "billing-"));
  context.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, "history.jsonl");
  const kafka = new Kafka({ brokers: broker.addresses, logLevel: logLevel.NOTHING });

  const orders = new History({ path });
  const producer = kafka.producer();
  await producer.connect();
  for (let number = 0; number < 10; number++) {
    const value = `order ${number}`;
    const [{ partition, baseOffset }] = await producer.send({ topic: "orders", messages: [{ value }] });
    orders.acknowledged("orders", partition, baseOffset, value);
  }
  await producer.disconnect();

  const billing = new History({ path, group: "billing" });
  const consumer = kafka.consumer({ groupId: "billing" });
  await consumer.connect();
  await consumer.subscribe({ topics: ["orders"], fromBeginning: true });
  let billed = 0;
  await new Promise((resolve) => {
    /** @type {import("kafkajs").EachMessageHandler} */
    const eachMessage = async ({ topic, partition, message }) => {
      billing.processed(topic, partition, message.offset, message.value);
      if (++billed === 10) resolve(billed);
    };
    consumer.run({ eachMessage });
  });
  await consumer.disconnect();

  const check = spawnSync(process.env.FAULTLINE ?? "faultline", ["check", path], { encoding: "utf8" });
  assert.equal(check.status, 0, check.stdout + check.stderr);
  assert.match(check.stdout, /processed 10 records, 0 of them more than once/);
});
