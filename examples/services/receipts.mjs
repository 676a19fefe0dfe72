// Prints a receipt for each order, with kafkajs.
//
// Its bug: the handler does not await its work, so kafkajs commits too early. With the argument `fixed` it does.
import { setTimeout as sleep } from "node:timers/promises";
import { Kafka } from "kafkajs";

const kafka = new Kafka({ brokers: process.env.BOOTSTRAP_SERVERS.split(",") });
const consumer = kafka.consumer({ groupId: "receipts", sessionTimeout: 6000, heartbeatInterval: 1000, maxWaitTimeInMs: 500 });

async function print(order) {
  await sleep(50); // This is where the receipt is printed.
  console.log(`receipt for ${order.value}`);
}

await consumer.connect();
await consumer.subscribe({ topic: "orders", fromBeginning: true });
await consumer.run({
  eachMessage: async ({ message }) => {
    const printed = print(message);
    if (process.argv.includes("fixed")) await printed;
  },
});
