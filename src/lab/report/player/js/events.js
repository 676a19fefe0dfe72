// The events of the sequence diagrams, each with the event on another machine that caused it.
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
      if (change.kind === 'lost' || change.kind === 'missing') add({ isLoss: true });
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

/**
 * Lists the latest events of all records, up to a frame.
 * @param {Run} run
 * @param {number} frame
 */
export function messagesOf(run, frame) {
  const state = initialState(run);
  /** @type {DiagramEvent[]} */
  const events = [];
  /** The last event of each record at each machine. @type {Map<string, DiagramEvent>} */
  const latest = new Map();
  /** The broker that each broker follows. @type {Record<number, number>} */
  const followed = {};
  /** The leader that appended each record. @type {Record<number, Machine>} */
  const writers = {};
  /** @param {Machine} machine */
  const leads = machine => typeof machine === 'number' && state.brokers[machine]?.believesItLeads;
  for (const change of run.changes.slice(0, run.ends[frame])) {
    /** @param {Machine} machine @param {Machine} [sender] @param {number[]} values */
    const add = (machine, sender, values = []) => {
      // A deposed leader still appends as the leader.
      const text = sentence(run, change, { ...state, leader: leads(machine) ? Number(machine) : -1 });
      if (!text) return;
      const cause = latest.get(`${sender}/${values.at(-1)}`);
      const event = { at: change.at, text, machine, cause, isLoss: change.kind === 'down' };
      events.push(event);
      for (const value of values.filter(value => value >= 0)) {
        latest.set(`${machine}/${value}`, event);
        if (sender === 'producer') writers[value] = machine;
      }
    };
    if (change.kind === 'follows') followed[change.broker] = change.leader;
    if (change.kind === 'sent') add('producer', undefined, [change.value]);
    if (change.kind === 'has') {
      add(change.broker, leads(change.broker) ? 'producer' : (followed[change.broker] ?? state.leader), change.values);
    }
    if (change.kind === 'acked') {
      const writer = writers[change.value];
      add('producer', leads(writer) || !leads(state.leader) ? writer : state.leader, [change.value]);
    }
    if (change.kind === 'read')
      add(readerMachine(change.reader), run.readers[change.reader].broker ?? state.leader, change.values);
    if ((change.kind === 'down' || change.kind === 'up') && change.at && state.brokers[change.broker])
      add(change.broker);
    apply(state, change);
  }
  return events.slice(-12);
}
