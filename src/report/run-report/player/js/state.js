// The state of the partition at one frame. It results from applying all changes up to that frame.
import { position, range } from './run.js';
/** @import { Change, Removal, Span } from './data.js' */
/** @import { Run } from './run.js' */

/**
 * @typedef {object} Broker
 * @property {boolean} up
 * @property {boolean} power
 * @property {number} hw Its own high watermark.
 * @property {number} disk The records below this offset are flushed.
 * @property {Map<number, { value: number, epoch: number, since: number, removal?: Removal }>} log By offset, with removed records.
 * @property {boolean} believesItLeads
 */

/**
 * @typedef {object} SentRecord
 * @property {'sent' | 'ok' | 'failed' | 'unknown' | 'none'} [outcome] It is `none` with acks=0.
 * @property {'open' | 'committed' | 'aborted'} [transaction]
 */

/**
 * @typedef {object} Reader
 * @property {string} name
 * @property {Map<number, { value: number, times: number }>} log By offset.
 * @property {Map<number, number>} onlyOnTarget How often it has read each record that it found only on a mirror's target.
 * @property {Map<number, number>} skipped The value at each offset.
 * @property {number | null} commit
 */

/**
 * @typedef {object} State
 * @property {number} leader The leader according to the controller, or -1.
 * @property {string} reason The key of the text that says why the next leader could be elected.
 * @property {number} epoch
 * @property {number[]} isr
 * @property {number[]} elr
 * @property {Record<number, Broker>} brokers
 * @property {Map<number, SentRecord>} records By value.
 * @property {Reader[]} readers
 * @property {Map<number, number[]>} faults The brokers that each active fault hits.
 * @property {Map<string, boolean>} markers Whether the transaction marker at a position commits.
 * @property {Set<string>} committed The positions that some broker knows to be committed.
 * @property {number | null} stable The last stable offset.
 * @property {Record<string, Span[] | undefined>} files
 */

/** @param {Run} run @returns {State} */
export function initialState({ brokers, readers }) {
  const broker = () => ({ up: true, power: true, hw: 0, disk: 0, log: new Map(), believesItLeads: false });
  return {
    leader: -1,
    reason: '',
    epoch: -1,
    isr: [],
    elr: [],
    brokers: Object.fromEntries(brokers.map(id => [id, broker()])),
    records: new Map(),
    readers: readers.map(({ name }) => ({ name, log: new Map(), onlyOnTarget: new Map(), skipped: new Map(), commit: null })),
    faults: new Map(),
    markers: new Map(),
    committed: new Set(),
    stable: null,
    files: {},
  };
}

/** @param {Run} run @param {number} frame */
export function stateAt(run, frame) {
  const state = initialState(run);
  for (let i = 0; i < run.ends[frame]; i++) apply(state, run.changes[i]);
  return state;
}

const OUTCOMES = /** @type {const} */ ({
  sent: 'sent',
  acked: 'ok',
  redirected: 'ok',
  noack: 'none',
  failed: 'failed',
  unknown: 'unknown',
});

/** @param {State} state @param {Change} change */
export function apply(state, change) {
  /** @param {number} value @param {SentRecord} fields */
  const update = (value, fields) => state.records.set(value, { ...state.records.get(value), ...fields });
  switch (change.kind) {
    case 'sent':
    case 'acked':
    case 'redirected':
    case 'noack':
    case 'failed':
    case 'unknown':
      update(change.value, { outcome: OUTCOMES[change.kind] });
      break;
    case 'chosen':
      state.reason = change.reason;
      break;
    case 'roles':
      Object.assign(state, { leader: change.leader, epoch: change.epoch, isr: change.isr, elr: change.elr, reason: '' });
      break;
    case 'fault':
      state.faults.set(change.fault, change.brokers);
      break;
    case 'healed':
      state.faults.delete(change.fault);
      break;
    case 'read': {
      const { log } = state.readers[change.reader];
      for (const [i, value] of change.values.entries()) {
        const before = log.get(change.offset + i);
        log.set(change.offset + i, { value, times: before?.value === value ? before.times + 1 : 1 });
      }
      break;
    }
    case 'readthere':
      readOnTarget(state, change);
      break;
    case 'skipped':
      state.readers[change.reader].skipped.set(change.offset, change.value);
      break;
    case 'commit':
      state.readers[change.reader].commit = change.offset;
      break;
    case 'open':
      for (const value of change.values) update(value, { transaction: 'open' });
      break;
    case 'ended':
      state.markers.set(position(change.offset, change.epoch), change.isCommit);
      for (const value of change.values) update(value, { transaction: change.isCommit ? 'committed' : 'aborted' });
      break;
    case 'stable':
      state.stable = change.offset;
      break;
    case 'files':
      state.files = change.spans;
      break;
    default:
      // Only the map shows the machines that are no brokers.
      if ('broker' in change) applyToBroker(state, change);
  }
}

/** @param {State} state @param {{ machine: string, value: number }} read */
function readOnTarget(state, { machine, value }) {
  const reader = state.readers.find(({ name }) => name === machine);
  const earlier = [...(reader?.log.values() ?? [])].find(entry => entry.value === value);
  if (earlier) earlier.times++;
  else reader?.onlyOnTarget.set(value, (reader.onlyOnTarget.get(value) ?? 0) + 1);
}

/** @param {State} state @param {Extract<Change, { broker: number }>} change */
function applyToBroker(state, change) {
  const broker = state.brokers[change.broker];
  // Brokers that never were a replica also start and stop.
  if (!broker) return;
  switch (change.kind) {
    case 'has':
      for (const [i, value] of change.values.entries())
        broker.log.set(change.offset + i, { value, epoch: change.epoch, since: change.at });
      break;
    case 'gone':
      for (const offset of range(change.from, change.to)) {
        const entry = broker.log.get(offset);
        if (entry) entry.removal = change.removal;
      }
      break;
    case 'hw':
      // A record is committed as soon as one broker knows it, even if the others do not.
      for (const [offset, { epoch }] of broker.log) {
        if (broker.hw <= offset && offset < change.offset) state.committed.add(position(offset, epoch));
      }
      broker.hw = change.offset;
      break;
    case 'disk':
      broker.disk = change.offset;
      break;
    case 'leads':
    case 'follows':
      broker.believesItLeads = change.kind === 'leads';
      break;
    case 'up':
      Object.assign(broker, { up: true, power: true });
      break;
    case 'down':
      Object.assign(broker, { up: false, power: !change.powerLost, believesItLeads: false });
      break;
  }
}
