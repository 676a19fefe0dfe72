// The data that Rust writes into the page. The types have the names of those in ../mod.rs and ../scene.rs.
// All times are microseconds since the workloads began.
import { embedded } from '../../script/dom.js';

/**
 * @typedef {Record<string, string>} Texts A text in several languages, by language code.
 * @typedef {{ ask: Texts, answers: Texts[], right: number }} Question
 * @typedef {{ at: number, say?: Texts, ask?: Question, rows?: string[] }} Stop
 * @typedef {{ part: number, sent: number[], acked: number[], lost: number[], p99: number[] }} Rates
 * @typedef {{ at: number, epoch: number } & (
 *   | { kind: 'elected', machine: string }
 *   | { kind: 'fenced', broker: number }
 *   | { kind: 'changed', leader: number, isr: number[] }
 * )} Decision
 * @typedef {{ from: number, to: number, text: string }} Span
 * @typedef {{ name: string, meaning: string, pattern: string }} Term
 *
 * @typedef {'divergingEpoch' | 'outOfRange' | 'highWatermark' | 'powerLoss' | 'flushedAndLost' | 'restart'
 *   | 'diskReplaced' | 'expired' | 'compacted' | 'topicDeleted'} Removal Also the key of its text in the files of words.
 * @typedef {'neither' | 'earlier' | 'later' | 'both'} Beyond The sides on which a removal continues outside the scene.
 *
 * @typedef {{ at: number } & (
 *   | { kind: 'sent' | 'acked' | 'noack', value: number, client: string }
 *   | { kind: 'back' | 'unwritten', value: number }
 *   | { kind: 'failed' | 'unknown', value: number, client: string, error: string }
 *   | { kind: 'has', broker: number, offset: number, epoch: number, values: number[] }
 *   | { kind: 'gone', broker: number, from: number, to: number, removal: Removal, beyond: Beyond }
 *   | { kind: 'lost', value: number, removal: Removal }
 *   | { kind: 'hw' | 'disk', broker: number, offset: number }
 *   | { kind: 'roles', leader: number, epoch: number, isr: number[], elr: number[] }
 *   | { kind: 'chosen', reason: 'wasInSync' | 'wasEligible' | 'wasLast' | 'wasBehind' }
 *   | { kind: 'leads', broker: number, epoch: number }
 *   | { kind: 'follows', broker: number, leader: number }
 *   | { kind: 'up', broker: number }
 *   | { kind: 'down', broker: number, powerLost: boolean }
 *   | { kind: 'fault', fault: number, brokers: number[] }
 *   | { kind: 'healed', fault: number }
 *   | { kind: 'read', reader: number, offset: number, values: number[] }
 *   | { kind: 'skipped', reader: number, offset: number, value: number }
 *   | { kind: 'commit', reader: number, offset: number }
 *   | { kind: 'open', values: number[] }
 *   | { kind: 'ended', offset: number, epoch: number, isCommit: boolean, values: number[] }
 *   | { kind: 'stable', offset: number }
 *   | { kind: 'files', spans: Record<string, Span[] | undefined> }
 *   | { kind: 'halted', machine: string, powerLost: boolean }
 *   | { kind: 'restarted' | 'elected' | 'deposed', machine: string }
 *   | { kind: 'mirrored' | 'missing' | 'redirected', value: number }
 *   | { kind: 'failedover' }
 *   | { kind: 'readthere', machine: string, value: number }
 *   | { kind: 'owns', machine: string, partitions: string[] }
 * )} Change
 *
 * @typedef {[at: number, change: Record<string, unknown>]} PackedChange For example `[1500, { hw: [1, 7] }]`.
 */

/**
 * @template T
 * @typedef {[since: number, value: T][]} Track
 */

/**
 * @typedef {object} MapNode
 * @property {'producer' | 'broker' | 'controller' | 'mirror' | 'target' | 'consumer'} kind
 * @property {string} name
 * @property {string | null} note
 * @property {string} [zone]
 * @property {Track<'running' | 'paused' | 'isolated' | 'stopped' | 'dark'>} health
 * @property {Track<'leader' | 'follower' | 'behind' | 'believes' | 'active' | 'standby'>} role
 * @property {Track<number | null>} lacks_since
 * @property {Track<[number, 'sent' | 'acked' | 'failed' | 'held' | 'gone' | 'lost' | 'read' | 'again']>[]} slots
 *
 * @typedef {{ ends: number[], state: Track<'unused' | 'open' | 'slow' | 'flaky' | 'cut'> }} Wire
 * @typedef {[since: number, at: number, cargo: 'record' | 'ack' | 'lead', route: number[], slot: number | null]} Flight
 */

/**
 * @typedef {object} PartitionView
 * @property {string} name
 * @property {Track<number[]>} owners
 * @property {Track<number>} end
 * @property {Track<number>} position
 * @property {Track<number>} committed
 * @property {{ harm: string, first: number, last: Track<number> }[]} marks
 *
 * @typedef {object} GroupView
 * @property {string} name
 * @property {boolean} is_shared
 * @property {[name: string, runs: Track<boolean>][]} members
 * @property {PartitionView[]} partitions
 * @property {number} hidden
 * @property {number} other_topics
 */

/**
 * @typedef {object} Scene
 * @property {GroupView[]} [groups]
 * @property {Decision[]} [decisions]
 * @property {{ nodes: MapNode[], wires: Wire[], flights: Flight[], lag_max: number }} map
 * @property {string} topic
 * @property {string} partition
 * @property {number} from The first offset that is shown.
 * @property {number} to The offset after the last one that is shown.
 * @property {number} log_end
 * @property {number[]} brokers
 * @property {string[]} [partitions] The partition of each broker, if the scene is a whole topic.
 * @property {Record<number, string>} [keys] The key of each record, if a lesson shows keys.
 * @property {number[]} [tombstones] The records that delete their key.
 * @property {string[]} [details]
 * @property {{ name: string, group: string | null, broker?: number }[]} readers
 * @property {PackedChange[]} changes
 * @property {number} end
 */

/**
 * @typedef {object} Tab
 * @property {string} label
 * @property {Texts} [name]
 * @property {Scene} scene
 * @property {{ title: Texts, value: number, offsets: number[][] }} [about]
 * @property {Record<string, Texts | undefined>} affiliations The group or the topic of each client.
 * @property {Texts[]} faults
 * @property {Stop[]} stops
 * @property {number} opens
 * @property {Rates} [rates]
 */

/**
 * @typedef {object} Data
 * @property {Tab[]} tabs
 * @property {number} opens
 * @property {Texts | null} lesson
 * @property {Record<string, Record<string, string>>} words
 * @property {Record<string, Texts>} [errors] The words for the errors of sends.
 * @property {Record<string, Term[]>} terms
 */

/** @type {Data} */
export const data = { ...embedded('#player-words'), ...embedded('#player-data') };

/**
 * A page has thousands of changes, so Rust sends their fields by position. Only this table knows the positions.
 * @type {Record<Change['kind'], string[]>}
 */
const FIELDS = {
  sent: ['value', 'client'],
  acked: ['value', 'client'],
  noack: ['value', 'client'],
  failed: ['value', 'client', 'error'],
  unknown: ['value', 'client', 'error'],
  has: ['broker', 'offset', 'epoch', 'values'],
  gone: ['broker', 'from', 'to', 'removal', 'beyond'],
  lost: ['value', 'removal'],
  back: ['value'],
  unwritten: ['value'],
  hw: ['broker', 'offset'],
  disk: ['broker', 'offset'],
  roles: ['leader', 'epoch', 'isr', 'elr'],
  chosen: ['reason'],
  leads: ['broker', 'epoch'],
  follows: ['broker', 'leader'],
  up: ['broker'],
  down: ['broker', 'powerLost'],
  fault: ['fault', 'brokers'],
  healed: ['fault'],
  read: ['reader', 'offset', 'values'],
  skipped: ['reader', 'offset', 'value'],
  commit: ['reader', 'offset'],
  open: ['values'],
  ended: ['offset', 'epoch', 'isCommit', 'values'],
  stable: ['offset'],
  files: ['spans'],
  halted: ['machine', 'powerLost'],
  restarted: ['machine'],
  elected: ['machine'],
  deposed: ['machine'],
  mirrored: ['value', 'offset'],
  failedover: ['nothing'],
  missing: ['value'],
  redirected: ['value'],
  readthere: ['machine', 'value'],
  owns: ['machine', 'partitions'],
};

/** @param {PackedChange} packed @returns {Change} */
export function unpackChange([at, packed]) {
  const [kind, content] = /** @type {[Change['kind'], unknown[]]} */ (Object.entries(packed)[0]);
  const names = FIELDS[kind];
  // Serde writes a single field without a list around it.
  const values = names.length === 1 ? [content] : content;
  if (values.length !== names.length) throw new Error(`a change of kind ${kind} has ${values.length} fields`);
  return /** @type {Change} */ ({ at, kind, ...Object.fromEntries(names.map((name, i) => [name, values[i]])) });
}

/** Whether Kafka removed the record on purpose. @param {Removal} removal */
export const isDeletion = removal => removal === 'expired' || removal === 'compacted' || removal === 'topicDeleted';
