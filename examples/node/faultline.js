// For programs that use Kafka. History records what a client does, and `faultline check` finds what went wrong. startBroker
// starts a Kafka broker for a test. This file needs nothing but Node, so copy it into your project.
import { spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { appendFileSync } from "node:fs";

/** @typedef {string | Buffer | null} Value */

/** Appends to a file what one client does. Other clients may write to the same file. */
export class History {
  // A client that starts again is another one, and in a container it has the same process id.
  #process = randomInt(2 ** 31);
  #path;
  #group;

  /** @param {{ path?: string, group?: string }} options `group` is the consumer group of this client. */
  constructor({ path = "history.jsonl", group } = {}) {
    this.#path = path;
    this.#group = group;
    if (group) this.#write("subscribe", "ok", []);
  }

  /**
   * Kafka acknowledged a record that this client sent.
   * @param {string} topic @param {number} partition @param {string | number | undefined} offset @param {Value} value
   */
  acknowledged(topic, partition, offset, value) {
    this.#write("send", "ok", [{ op: "send", key: `${topic}-${partition}`, value: text(value), offset: Number(offset) }]);
  }

  /**
   * A send ended with an error. The record may have been written all the same.
   * @param {string} topic @param {number} partition @param {Value} value @param {unknown} error
   */
  failed(topic, partition, value, error) {
    const sent = { op: "send", key: `${topic}-${partition}`, value: text(value) };
    this.#write("send", "info", [sent], { error: String(error) });
  }

  /**
   * This client has processed a record: call it after your own code.
   * @param {string} topic @param {number} partition @param {string | number} offset @param {Value} value
   */
  processed(topic, partition, offset, value) {
    this.#write("poll", "ok", [{ op: "poll", records: { [`${topic}-${partition}`]: [[Number(offset), text(value)]] } }]);
  }

  /**
   * The group has committed its position: the offset of the next record.
   * @param {string} topic @param {number} partition @param {string | number} offset
   */
  committed(topic, partition, offset) {
    this.#write("poll", "ok", [], { committed: { [`${topic}-${partition}`]: Number(offset) } });
  }

  /** @param {string} f @param {string} type @param {object[]} value */
  #write(f, type, value, more = {}) {
    const event = { process: this.#process, time: Date.now() * 1e6, type, f, value, group: this.#group, ...more };
    appendFileSync(this.#path, `${JSON.stringify(event)}\n`);
  }
}

/** @param {Value} value */
function text(value) {
  return Buffer.isBuffer(value) ? value.toString() : value;
}

/**
 * Starts a Kafka broker on a free port. Its records are deleted by stop(), or when this program ends.
 * @param {string[]} options Those of `faultline serve`, for example "--brokers", "3".
 */
export async function startBroker(...options) {
  const command = process.env.FAULTLINE ?? "faultline";
  const server = spawn(command, ["serve", "--temporary", ...options], { stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(server, "exit");
  const first = await Promise.race([once(server.stdout, "data"), ended]);
  if (!Buffer.isBuffer(first[0])) throw new Error("the broker did not start");
  const stop = () => {
    server.stdin.end();
    return ended;
  };
  // What clients call bootstrap.servers.
  return { addresses: first[0].toString().trim().split(","), stop };
}
