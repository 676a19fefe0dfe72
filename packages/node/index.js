// For programs that use Kafka. History records what a client does, and `faultline check` finds what went wrong. startCluster
// starts Kafka brokers that a test can break.
import { AssertionError } from "node:assert";
import { spawn, spawnSync } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { appendFileSync, existsSync, realpathSync } from "node:fs";
import { delimiter, join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

/** Returns the program faultline: the one that the variable FAULTLINE names, the one of this package, or the one in PATH. */
export function program() {
  if (process.env.FAULTLINE) return process.env.FAULTLINE;
  const own = (path = "") => fileURLToPath(new URL(path, import.meta.url));
  const platform = `${process.platform}-${process.arch}`.replace("darwin", "macos").replace("x64", "x86_64").replace("arm64", "aarch64");
  const folders = [own(`programs/${platform}`), ...(process.env.PATH ?? "").split(delimiter)];
  // npm puts this package's command into PATH, and that command would start itself forever.
  const isProgram = (file = "") => existsSync(file) && realpathSync(file) !== realpathSync(own("command.js"));
  const found = folders.map((folder) => join(folder, "faultline")).find(isProgram);
  if (!found) throw new Error(`faultline-sim has no program for ${platform}: put faultline into PATH, or set FAULTLINE`);
  return found;
}

/** @typedef {string | Buffer | null} Value */

/** Appends to a file what one client does. Other clients may write to the same file. */
export class History {
  // A client that starts again is another one, and in a container it has the same process id.
  #process = randomInt(2 ** 31);
  #path;
  #group;
  /** @type {[string, string, object[], object][] | undefined} The events of the open transaction. */
  #held;

  /** @param {{ path?: string, group?: string }} options `group` is the consumer group of this client. */
  constructor({ path = "history.jsonl", group } = {}) {
    this.#path = path;
    this.#group = group;
    if (group) this.#write("subscribe", "ok", []);
  }

  /** Returns the History of a consumer in this group, which writes to the same file. @param {string} group */
  ofGroup(group) {
    return new History({ path: this.#path, group });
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

  /** What this client notes from now on counts only if its transaction is committed. */
  transactionBegan() {
    this.#held = [];
  }

  /** Call it when the commit has succeeded. */
  transactionCommitted() {
    for (const event of this.#release()) this.#write(...event);
  }

  /** Nobody may read the records of this transaction, and its work must be done again. */
  transactionAborted() {
    for (const [f, , value] of this.#release()) if (f === "send") this.#write(f, "fail", value, { error: "aborted" });
  }

  #release() {
    const held = this.#held ?? [];
    this.#held = undefined;
    return held;
  }

  /** Fails unless every acknowledged record was processed. */
  assertNoLoss() {
    this.expect("lost=0");
  }

  /** Fails if Kafka has a record twice, or a group processed one twice. */
  assertNoDuplicates() {
    this.expect("duplicated=0,reprocessed=0");
  }

  /** Fails unless the whole file has these metrics, such as "lost=0,reprocessed<=5". @param {string} metrics */
  expect(metrics) {
    run("check", this.#path, "--expect", metrics);
  }

  /** @param {string} f @param {string} type @param {object[]} value */
  #write(f, type, value, more = {}) {
    if (this.#held) {
      this.#held.push([f, type, value, more]);
      return;
    }
    const event = { process: this.#process, time: Date.now() * 1e6, type, f, value, group: this.#group, ...more };
    appendFileSync(this.#path, `${JSON.stringify(event)}\n`);
  }
}

/** @param {Value} value */
function text(value) {
  return Buffer.isBuffer(value) ? value.toString() : value;
}

/** Runs a command of faultline, and fails with its output unless it succeeds. @param {string[]} command */
function run(...command) {
  const { status, stdout, stderr, error } = spawnSync(program(), command, { encoding: "utf8" });
  if (status !== 0) throw error ?? new AssertionError({ message: stdout + stderr });
}

/**
 * Runs `faultline test`, and fails with its finding unless the program passes.
 * @param {string[]} command The program and its arguments.
 * @param {string[]} options Those of `faultline test`, such as "--check", "cat totals".
 */
export function assertSurvives(command, ...options) {
  run("test", ...options, "--", ...command);
}

/** @typedef {number | string} Node The id of a broker, or a name such as "controller-1". */

/**
 * Starts Kafka brokers on free ports. Their records are deleted by close(), or when this program ends.
 * @param {string[]} options Those of `faultline serve`, for example "--brokers", "3".
 */
export async function startCluster(...options) {
  const server = spawn(program(), ["serve", "--temporary", ...options]);
  const lines = createInterface({ input: server.stdout })[Symbol.asyncIterator]();
  let log = "";
  server.stderr.on("data", (text) => {
    log += text;
  });
  // A request to a server that has ended fails for lack of a response.
  server.stdin.on("error", () => {});
  const ended = once(server, "close");
  const close = async () => {
    server.stdin.end();
    const [status] = await ended;
    if (status !== 0) throw new AssertionError({ message: log });
  };
  /** @param {string} request */
  const ask = async (request) => {
    server.stdin.write(`${request}\n`);
    const { value = `error the server has ended\n${log}` } = await lines.next();
    if (!value.startsWith("ok ")) throw new Error(`${request}: ${value.slice("error ".length)}`);
    return value.slice("ok ".length);
  };
  /** @type {(action: string) => (node: Node) => Promise<string>} */
  const action = (action) => (node) => ask(`${action} ${node}`);
  /** @type {string | undefined} */
  const addresses = await Promise.race([lines.next().then((line) => line.value), ended.then(() => undefined)]);
  if (!addresses) throw await ended.then(() => new Error(log));
  return {
    /** What clients call bootstrap.servers. */
    addresses: addresses.split(","),
    /** @param {string} topic */
    createTopic: (topic, partitions = 1) =>
      run("topics", "create", "--bootstrap-server", addresses, "--topic", topic, "--partitions", `${partitions}`),
    /**
     * Waits until the partition has a leader that clients can reach, and returns its id.
     * @param {string} topic @param {number} partition
     */
    leader: async (topic, partition) => Number(await ask(`leader ${topic}-${partition}`)),
    /** Waits for a condition of scenarios, such as "acked(orders) >= 100". @param {string} condition */
    waitUntil: (condition) => ask(`wait ${condition}`),
    /** Ends a node as kill -9 does. What it has written stays. */
    crash: action("crash"),
    /** The node falls silent, and loses what it has not flushed. */
    powerLoss: action("power-loss"),
    /** Shuts a node down. Other brokers first take over its partitions. */
    stop: action("stop"),
    /** Starts a node after a crash, a power loss or a stop. */
    start: action("start"),
    /** Freezes a node as kill -STOP does. */
    pause: action("pause"),
    /** Cuts a node off from clients and all other nodes. */
    isolate: action("isolate"),
    /** Delays everything that a node sends or receives by 500 ms. */
    slow: action("slow"),
    /** Ends a node's pause, and all faults of its network. */
    resume: action("resume"),
    /** Adds any other fault, with the keys of a scenario's [[fault]]. Without `when`, it begins now. @param {object} keys */
    fault: (keys) => ask(`fault ${JSON.stringify(keys)}`),
    /** Ends the cluster. It fails if a fault has never fired, or if the server has failed. */
    close,
  };
}
