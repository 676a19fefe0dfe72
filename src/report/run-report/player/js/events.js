// The events in the life of a record, each with the event on another machine that caused it.
import { sentence } from './sentences.js';
import { apply, initialState } from './state.js';
import { recordName, t } from './words.js';
/** @import { Run } from './run.js' */

/**
 * @typedef {number | 'producer' | `reader-${number}`} Machine A number is a broker.
 * @typedef {{ at: number, text: string, machine?: Machine, cause?: DiagramEvent, isLoss?: boolean }} DiagramEvent
 */

/** @param {number} index @returns {Machine} */
export const readerMachine = index => `reader-${index}`;

/**
 * Lists everything that happened to one record.
 * @param {Run} run
 * @param {number} value
 */
export function lifeOf(run, value) {
  const state = initialState(run);
  /** @type {DiagramEvent[]} */
  const events = [];
  /** The offset of the record at each broker that has it. @type {Map<Machine | undefined, number>} */
  const offsets = new Map();
  const readersPastIt = new Set();
  const record = t('one', recordName(value));
  let isCommitted = false;
  /** @param {Machine | undefined} machine */
  const lastAt = machine => events.findLast(event => event.machine === machine);
  for (const change of run.changes) {
    /** @param {Partial<DiagramEvent>} event */
    const add = event => events.push({ at: change.at, text: sentence(run, change, state), ...event });
    // A whole topic has no leader, and only one broker has the record.
    const leader = run.partitions ? [...offsets.keys()][0] : state.leader;
    // Every comparison with NaN is false.
    const held = ('broker' in change ? offsets.get(change.broker) : undefined) ?? NaN;
    if ('value' in change && change.value === value) {
      if (change.kind === 'lost' || change.kind === 'missing' || change.kind === 'unwritten') add({ isLoss: true });
      else if (change.kind === 'skipped') add({ machine: readerMachine(change.reader), isLoss: true });
      else if (change.kind === 'mirrored' || change.kind === 'readthere') add({});
      else add({ machine: 'producer', cause: change.kind === 'acked' ? lastAt(leader) : undefined });
    } else if (change.kind === 'has' && change.values.includes(value)) {
      const offset = change.offset + change.values.indexOf(value);
      const leads = run.partitions || leader === change.broker;
      offsets.set(change.broker, offset);
      const text = t(run.partitions ? 'stored' : leads ? 'wrote' : 'copied', change.broker, record, offset);
      add({ text, machine: change.broker, cause: lastAt(leads ? 'producer' : state.leader) });
    } else if (change.kind === 'gone' && change.from <= held && held < change.to) {
      offsets.delete(change.broker);
      isCommitted = false;
      add({ text: t('gone', change.broker, record, t(change.removal)), machine: change.broker, isLoss: true });
    } else if (change.kind === 'hw' && change.broker === state.leader && change.offset > held && !isCommitted) {
      isCommitted = true;
      const cause = events.findLast(({ machine }) => machine !== change.broker && offsets.has(machine));
      add({ text: t('covered', change.broker, recordName(value)), machine: change.broker, cause });
    } else if (change.kind === 'read' && change.values.includes(value)) {
      const text = t('read', run.readers[change.reader].name, record);
      add({ text, machine: readerMachine(change.reader), cause: lastAt(leader) });
    } else if (change.kind === 'ended' && change.values.includes(value)) {
      add({ machine: state.leader });
    } else if (change.kind === 'commit' && !readersPastIt.has(change.reader)) {
      const { broker } = run.readers[change.reader];
      if ([...offsets.values()].some(offset => offset < change.offset) && (broker ?? leader) === leader) {
        readersPastIt.add(change.reader);
        add({ machine: readerMachine(change.reader) });
      }
    }
    apply(state, change);
  }
  return events;
}
