// Turns a state into the contents of the rows: the producer's, a broker's and a consumer's.
import { isDeletion } from './data.js';
import { placeOf } from './lane.js';
import { titleOf, valueAt } from './map.js';
import { position } from './run.js';
import { isTaught } from './terms.js';
import { view } from './view.js';
import { recordName, t } from './words.js';
/** @import { MapNode } from './data.js' */
/** @import { Cell, Lane, Note } from './lane.js' */
/** @import { SentRecord, State } from './state.js' */

/** The style sheet has six colours for leader epochs. @param {number} epoch */
export const epochClass = epoch => `e${isTaught('epoch') ? epoch % 6 : 0}`;

/** @param {(string | false | undefined)[]} names */
const classes = (...names) => names.filter(Boolean).join(' ');

/** @param {number} broker */
const partitionOf = broker => view.run.partitions?.[view.run.brokers.indexOf(broker)] ?? '';

/** @param {SentRecord} [record] */
function transactionOf(record) {
  if (record?.transaction === 'open') return { className: 'tx-open', label: ` ${t('lOpenTx')}` };
  if (record?.transaction === 'aborted') return { className: 'tx-aborted', label: ` ${t('lAborted')}` };
  return { className: '', label: '' };
}

/** Adds what a lesson shows of a record's key. @param {Cell} cell @returns {Cell} */
function withKey(cell) {
  const { keys, tombstones } = view.run;
  const value = Number(cell.value);
  if (!keys?.[value]) return cell;

  const keyed = { ...cell, superscript: keys[value], className: `${cell.className} keyed` };
  if (!tombstones?.includes(value)) return keyed;
  return { ...keyed, text: `${cell.text}∅`, className: `${keyed.className} tombstone`, label: `${cell.label} ${t('lTombstone')}` };
}

const BADGES = { sent: '', ok: '✓', none: '', failed: '✗', unknown: '?' };
const LABELS = { sent: 'lWait', ok: 'lAck', none: 'lWait', failed: 'lFailed', unknown: 'lWait' };

/** @type {Record<string, SentRecord['outcome']>} */
const KNOWN_OUTCOMES = { acked: 'ok', failed: 'failed' };

/** The records that one producer has sent. @param {Lane} lane @param {State} state @param {MapNode} node @returns {Cell[]} */
export function producerRow(lane, state, node) {
  lane.setHeader(titleOf(node), [{ text: t('sendsTo', view.run.partition) }]);
  const sent = node.slots.map(slot => valueAt(slot)).filter(slot => slot != null);
  return sent.map(([value, look]) => {
    const record = state.records.get(value);
    const outcome = KNOWN_OUTCOMES[look] ?? record?.outcome ?? 'sent';
    const isLost = look === 'lost';
    const transaction = transactionOf(record);
    return {
      key: String(value),
      value,
      text: recordName(value),
      className: classes('r', outcome, isLost && 'lost', transaction.className),
      // A lost record keeps its ✓, because its producer still relies on that.
      badge: BADGES[outcome],
      label: `${t('life', recordName(value))}: ${t(isLost ? 'lLost' : LABELS[outcome])}${transaction.label}`,
    };
  });
}

/** @param {Lane} lane @param {State} state @param {number} id @returns {Cell[]} */
export function brokerRow(lane, state, id) {
  if (view.run.partitions) {
    lane.setHeader(t('partition', partitionOf(id)), [{ text: t('on', id) }]);
    return logCells(state, id).map(withKey);
  }
  const { up, power, believesItLeads } = state.brokers[id];
  const leads = state.leader === id;
  const isInSync = state.isr.includes(id);
  /** @type {Note[]} */
  const notes = [];
  if (up) {
    const isEligible = state.elr.includes(id) && isTaught('elr');
    if (isTaught('isr') || isEligible) notes.push({ text: t(isInSync ? 'insync' : isEligible ? 'elr' : 'behind') });
    if (believesItLeads && !leads) notes.push({ text: t('believes'), className: 'warn' });
  } else {
    notes.push({ text: t(power ? 'stopped' : 'dark'), className: 'warn' });
    if (isInSync && !leads && isTaught('isr')) notes.push({ text: t('still') });
  }
  const text = isTaught('epoch') ? `${t('leader')} · ${t('epoch', state.epoch)}` : t('leader');
  const pill = { text, className: epochClass(state.epoch) };
  lane.setHeader(t('broker', id), notes, leads ? [pill] : []);
  lane.row.classList.toggle('down', !up);
  return logCells(state, id).map(withKey);
}

/** @param {State} state @param {number} id @returns {Cell[]} */
function logCells(state, id) {
  const { log, hw, disk } = state.brokers[id];
  const entries = Object.values(state.brokers).flatMap(broker => [...broker.log.values()]);
  const { partitions } = view.run;
  const [hasEpochs, hasWatermark] = [!partitions && isTaught('epoch'), !partitions && isTaught('hw')];
  const hasSeveralEpochs = hasEpochs && entries.some(entry => entry.epoch !== state.epoch);
  return [...log].map(([offset, { value, epoch, removal }]) => {
    const key = position(offset, epoch);
    const isMarker = state.markers.has(key);
    const text = isMarker ? (state.markers.get(key) ? '✓' : '✗') : value < 0 ? '·' : recordName(value);
    const place = `${t('life', text)}, ${t('offset')} ${offset}${hasEpochs ? `, ${t('epoch', epoch)}` : ''}`;
    if (removal) {
      const className = classes('ghost', isDeletion(removal) && 'mild');
      return { key: `removed ${key}`, offset, value, text, className, label: `${place}: ${t(removal)}` };
    }
    const isOpen = hasWatermark && offset >= hw;
    const isUnaware = isOpen && state.committed.has(key);
    const transaction = transactionOf(state.records.get(value));
    const className = classes(
      epochClass(epoch),
      isOpen && 'open',
      isUnaware && 'unaware',
      offset < disk && 'disk',
      isMarker ? 'marker' : transaction.className,
    );
    const superscript = hasSeveralEpochs && log.get(offset - 1)?.epoch !== epoch ? `e${epoch}` : '';
    const status = isOpen ? t(isUnaware ? 'lUnaware' : 'lOpen') : '';
    const label = `${isMarker ? t('lMarker') : `${place}.`} ${status}${transaction.label}`;
    return { key, offset, value, text, className, superscript, label };
  });
}

/** @param {Lane} lane @param {State} state @param {number} id */
export function brokerBars(lane, { brokers, leader, stable }, id) {
  const { up, hw, log } = brokers[id];
  const { from, partitions, details } = view.run;
  if (partitions) return;

  // The log start is known only if it is among the offsets that are shown.
  const expired = [...log].flatMap(([offset, { removal }]) => (removal === 'expired' ? offset : []));
  const hasStart = details?.includes('log-start') && (from === 0 || expired.length > 0);
  const start = lane.setBar('start', hasStart ? Math.max(-1, ...expired) + 1 : null, t('logStart'));
  start?.classList.toggle('left', expired.length > 2);

  lane.setBar('lso', up && leader === id && stable != null && placeOf(stable) < placeOf(hw) ? stable : null, t('lso'));
  const bar = lane.setBar('hw', up && isTaught('hw') ? hw : null, leader === id ? t('hw') : '');
  bar?.classList.toggle('late', placeOf(hw) < placeOf(brokers[leader]?.hw ?? 0));
}

/** @param {Lane} lane @param {State} state @param {number} index @returns {Cell[]} */
export function readerRow(lane, state, index) {
  const { name, group, broker } = view.run.readers[index];
  const { log, onlyOnTarget, skipped } = state.readers[index];
  const note = { text: group ? t('group', group) : t('readsFrom', view.run.partition) };
  if (broker) lane.setHeader(name, [{ text: partitionOf(broker) }, ...(group ? [note] : [])], []);
  else lane.setHeader(name, [note]);

  /** @param {number} value @param {number} times */
  const read = (value, times) => ({
    value,
    text: recordName(value),
    className: classes('read', times > 1 && 'again'),
    superscript: times > 1 ? `×${times}` : '',
    label: t('read', name, t('one', recordName(value))),
  });
  /** @param {number} value */
  const passed = value => ({ value, text: recordName(value), className: 'ghost skipped', label: t('skipped', name, recordName(value)) });
  return [
    ...[...log].map(([offset, { value, times }]) => ({ key: `${offset}/${value}`, offset, ...read(value, times) })),
    ...[...skipped].map(([offset, value]) => ({ key: `skipped ${offset}`, offset, ...passed(value) })),
    ...[...onlyOnTarget].map(([value, times]) => ({ key: `target ${value}`, ...read(value, times) })),
  ];
}

/** @param {Lane} lane @param {State} state @param {number} index */
export function readerBars(lane, state, index) {
  const isShown = view.run.readers[index].group && (!view.run.partitions || isTaught('offset'));
  lane.setBar('commit', isShown ? state.readers[index].commit : null, t('commit'));
}
