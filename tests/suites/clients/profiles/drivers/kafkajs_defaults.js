// Prints the effective settings of kafkajs. Its clients keep them in closures, so this watches the objects that they make.
import { createRequire } from "node:module";

const load = createRequire(import.meta.url);

/**
 * Collects each call of a class or function of kafkajs, with its first argument and its result.
 * @param {string} file
 */
function watch(file) {
  /** @type {{ argument: any, result: any }[]} */
  const calls = [];
  const original = load(`kafkajs/src/${file}`);
  const note = (/** @type {any[]} */ [argument], /** @type {any} */ result) => {
    calls.push({ argument, result });
    return result;
  };
  const module = /** @type {NodeJS.Module} */ (load.cache[load.resolve(`kafkajs/src/${file}`)]);
  module.exports = new Proxy(original, {
    apply: (target, _, values) => note(values, target(...values)),
    construct: (target, values) => note(values, new target(...values)),
  });
  return () => calls[calls.length - 1];
}

/**
 * @param {any} object
 * @param {string} names
 */
function pick(object, names) {
  return Object.fromEntries(names.split(" ").map((name) => [name, object[name]]));
}

/** @param {string[]} brokers */
export async function printDefaults(brokers) {
  // The modules must be loaded again, so that they call what is watched.
  for (const file of Object.keys(load.cache)) delete load.cache[file];
  const lastRetrier = watch("retry");
  const lastCluster = watch("cluster");
  const lastRunner = watch("consumer/runner");
  load("kafkajs/src/consumer/runner").prototype.start = async () => {};
  const Kafka = load("kafkajs/src");
  const kafka = new Kafka({ brokers, logLevel: 0 });

  async function shared() {
    const retry = { ...load("kafkajs/src/retry/defaults"), ...lastRetrier().argument };
    const cluster = lastCluster().result;
    const [connection] = (await cluster.connectionPoolBuilder.build()).pool;
    return {
      ...Object.fromEntries(Object.entries(retry).map(([name, value]) => [`retry.${name}`, value])),
      ...pick(connection, "connectionTimeout requestTimeout"),
      ...pick(connection.requestQueue, "maxInFlightRequests enforceRequestTimeout"),
      ...pick(cluster.brokerPool, "metadataMaxAge"),
    };
  }

  /** @param {object} options */
  async function ofProducer(options) {
    return { idempotent: kafka.producer(options).isIdempotent(), ...(await shared()) };
  }
  const producer = await ofProducer({});
  const idempotent = await ofProducer({ idempotent: true });

  await kafka.consumer({ groupId: "billing" }).run({ eachMessage: async () => {} });
  const runner = lastRunner().result;
  const group = runner.consumerGroup;
  const consumer = {
    ...(await shared()),
    ...pick(runner, "heartbeatInterval autoCommit"),
    ...pick(group, "sessionTimeout rebalanceTimeout maxBytesPerPartition minBytes maxBytes rackId"),
    ...pick(group, "autoCommitInterval autoCommitThreshold"),
    maxWaitTimeInMs: group.maxWaitTime,
    readUncommitted: group.isolationLevel === 0,
    partitionAssigners: group.assigners.map((/** @type {any} */ it) => it.name).join(","),
  };
  console.log(JSON.stringify({ version: load("kafkajs/package.json").version, producer, idempotent, consumer }));
}
