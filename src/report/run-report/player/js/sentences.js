// Sentences about changes. They describe the life of a record, and the frames that have no written text.
import { data } from './data.js';
import { isDeletion } from './data.js';
import { position, range } from './run.js';
import { apply, stateAt } from './state.js';
import { localized, recordName, t } from './words.js';
/** @import { Change } from './data.js' */
/** @import { Run } from './run.js' */
/** @import { State } from './state.js' */

// These changes follow from others, so a caption has them only if nothing else happened.
const MINOR = ['hw', 'disk', 'leads', 'follows', 'stable'];
// The first and the last record in the picture need not be those of a removal.
const GONE = { neither: 'gone', earlier: 'goneEarlier', later: 'goneLater', both: 'goneBoth' };

/** @param {Run} run @param {number} frame */
export function caption(run, frame) {
  const written = run.stops.find(stop => stop.frame === frame && stop.say)?.say;
  return introducer(run)(written ? localized(written) : summary(run, frame));
}

/**
 * Begins a block of texts. The result adds to a text the group or the topic of each client that the block has not named
 * yet.
 * @param {Run} run
 */
export function introducer(run) {
  const unnamed = new Map(Object.entries(run.affiliations));
  /** @param {string} word */
  const introduce = word => {
    const affiliation = unnamed.get(word);
    unnamed.delete(word);
    return affiliation ? t('introduced', word, localized(affiliation)) : word;
  };
  return (/** @type {string} */ text) => text.replace(/[\w-]+/g, introduce).replaceAll('） ', '）');
}

/** What has changed at a frame. @param {Run} run @param {number} frame */
function summary(run, frame) {
  if (frame === 0) return t('start');
  if (frame === run.times.length - 1 && run.ends[frame] === run.ends[frame - 1]) return t('end');
  const state = stateAt(run, frame - 1);
  const major = new Set();
  const minor = new Set();
  const changes = run.changes.slice(run.ends[frame - 1], run.ends[frame]);
  // The name of a fault says what it does, so the stops of its brokers need no sentences of their own.
  const hit = changes.flatMap(change => (change.kind === 'fault' ? change.brokers : []));
  for (const change of changes) {
    const text = change.kind === 'down' && hit.includes(change.broker) ? '' : sentence(run, change, state);
    if (text) (MINOR.includes(change.kind) ? minor : major).add(text);
    apply(state, change);
  }
  const texts = [...(major.size ? major : minor)];
  return texts.length > 4 ? `${texts.slice(0, 3).join(' ')} (${t('more', texts.length - 3)})` : texts.join(' ');
}

/**
 * @param {Run} run
 * @param {Change} change
 * @param {State} state The state before the change.
 * @returns {string} It is empty if there is nothing to say.
 */
export function sentence(run, change, state) {
  switch (change.kind) {
    case 'sent':
    case 'acked':
    case 'noack':
      return t(change.kind, recordName(change.value), change.client);
    case 'mirrored':
    case 'missing':
    case 'redirected':
    case 'unwritten':
      return t(change.kind, recordName(change.value));
    case 'failed':
    case 'unknown': {
      const error = localized(data.errors?.[change.error] ?? { en: change.error });
      return t(change.kind, recordName(change.value), change.client, error);
    }
    case 'lost':
      if (run.mirrored.has(change.value)) return t('onlyMirrored', recordName(change.value));
      return t(isDeletion(change.removal) ? 'deleted' : 'lost', recordName(change.value));
    case 'back':
      return t('back1', recordName(change.value));
    case 'has': {
      const { broker, offset, epoch, values } = change;
      const isMarker = values.every(value => value < 0) && run.markers.has(position(offset, epoch));
      // The sentence about the end of the transaction already names the leader's marker.
      if (isMarker) return state.leader === broker ? '' : t('copied', broker, t('marker'), offset);
      return t(run.partitions ? 'stored' : state.leader === broker ? 'wrote' : 'copied', broker, records(values), offset);
    }
    case 'gone': {
      const { log } = state.brokers[change.broker];
      const values = range(change.from, change.to).map(offset => log.get(offset)?.value ?? -1);
      return t(GONE[change.beyond], change.broker, records(values), t(change.removal));
    }
    case 'roles': {
      const { leader, epoch, isr } = change;
      if (leader < 0) return t('nobody');
      if (leader === state.leader && epoch === state.epoch) return t('isr', isr.join(', '));
      return `${t('leads', leader, epoch, state.reason && t(state.reason))} ${t('isr', isr.join(', '))}`;
    }
    case 'down':
      return t(change.powerLost ? 'power' : 'stopped1', change.broker);
    case 'up':
      return t('up', change.broker);
    case 'halted':
      return t(change.powerLost ? 'haltedDark' : 'halted', change.machine);
    case 'restarted':
    case 'elected':
    case 'deposed':
      return t(change.kind, change.machine);
    case 'owns': {
      const { machine, partitions } = change;
      const group = run.groups?.find(({ members }) => members.some(([name]) => name === machine));
      if (group?.other_topics) return t(partitions.length ? 'ownsOfTopic' : 'ownsNothingOfTopic', machine, partitions.join(', '), run.topic);
      return t(partitions.length ? 'owns' : 'ownsNothing', machine, partitions.join(', '));
    }
    case 'failedover':
      return t('failedover');
    case 'readthere':
      return t('readthere', change.machine, recordName(change.value));
    case 'fault':
    case 'healed':
      return t(change.kind, localized(run.faults[change.fault]));
    case 'read':
      return t('read', run.readers[change.reader].name, records(change.values));
    case 'skipped':
      return t('skipped', run.readers[change.reader].name, recordName(change.value));
    case 'commit':
      return t('commits', run.readers[change.reader].name, change.offset);
    case 'chosen':
    case 'open':
    case 'files':
      return '';
    case 'ended': {
      const written = change.values.length ? records(change.values) : t('others');
      return t(change.isCommit ? 'txCommitted' : 'txAborted', written, change.offset);
    }
    case 'hw':
      if (change.offset < state.brokers[change.broker].hw) return t('forgot', change.broker, change.offset);
      return t(state.leader === change.broker ? 'reached' : 'learned', change.broker, change.offset);
    case 'disk':
      return t('flushed', change.broker, change.offset);
    case 'leads':
      return t('begins', change.broker, change.epoch);
    case 'follows':
      return change.leader < 0 ? t('nobody') : t('follows', change.broker, change.leader);
    case 'stable':
      return t('stable', change.offset);
  }
}

/** Names records. Only consecutive ones are joined to a range. @param {number[]} values */
function records(values) {
  const known = values.filter(value => value >= 0);
  if (known.length < 2) return t('one', known.map(recordName)[0] ?? '?');

  const firsts = known.filter((value, i) => known[i - 1] !== value - 1).map(recordName);
  const lasts = known.filter((value, i) => known[i + 1] !== value + 1).map(recordName);
  return t('many', firsts.map((first, i) => (first === lasts[i] ? first : `${first}–${lasts[i]}`)).join(', '));
}
