// The player's picture at the instant before the fault, and what the run of that fault adds to it.
import { buildBoard, drawBoard, fitCells } from '../../../report/run-report/player/js/board.js';
import { buildMap, drawMap, drawWires } from '../../../report/run-report/player/js/map.js';
import { stateAt } from '../../../report/run-report/player/js/state.js';
import { $, root, view } from '../../../report/run-report/player/js/view.js';
import { localized, recordName } from '../../../report/run-report/player/js/words.js';
import { findAll, make } from '../../../report/run-report/script/dom.js';
import { stages, word } from './chapters.js';
import { reserveRoom } from './narration.js';
import { reader } from './reader.js';
/** @import { Position } from './chapters.js' */

// The picture shows a term when a text has used it. For a chapter, that is any text up to its own.
stages.forEach((stage, index) => {
  const earlier = stages.slice(0, index).flatMap(({ say, task, then }) => [say, task, then]);
  const told = [...earlier, stage.say, stage.task].map(texts => texts.en).join(' ');
  for (const run of view.runs.slice(stage.tab, stages[index + 1]?.tab)) run.stops[0].say = { en: told };
});

/** @param {boolean} isNew Whether the strip, the language or the width has changed. */
export function drawScene(isNew) {
  const { chapter, positions } = reader.stage;
  // Each value of a setting has a picture of its own.
  if (isNew) reserveRoom(root, chapter.is_time ? [] : [...positions.keys()], position => drawPosition(position, true));
  drawPosition(reader.position, isNew);
}

/** @param {number} position @param {boolean} isNew */
function drawPosition(position, isNew) {
  const { stage, hasMoved } = reader;
  const { is_time } = stage.chapter;
  const tab = is_time ? stage.tab : stage.tab + position;
  const needsBuild = isNew || tab !== view.tab;
  view.tab = tab;
  view.frame = view.run.stops[is_time ? position : 0].frame;
  if (needsBuild) {
    buildMap();
    buildBoard(stage.positions[position].later.length);
  }

  const state = stateAt(view.run, view.frame);
  drawBoard(state, !needsBuild);
  drawMap(state);

  const run = hasMoved ? stage.positions[position] : null;
  for (const mark of findAll('.player :is(.struck, .later)')) mark.remove();
  markFault(run);
  if (stage.positions.some(({ lost_acks }) => lost_acks)) $('.board').append(lineRow(run));
  $('.board').append(laterRow(run));
  drawWires();
}

/** Marks the machines that the fault hits, and the records that it harms. @param {Position | null} run */
function markFault(run) {
  const { hit, fault, is_power_loss } = reader.stage.chapter;
  const missing = run?.later.flatMap(([value, times]) => (times === 0 ? value : [])) ?? [];
  for (const cell of findAll('.player .c')) {
    const value = Number(cell.dataset.value);
    const broker = cell.closest('.node')?.getAttribute('data-machine')?.match(/^broker-(\d+)$/)?.[1];
    // The producer knows nothing of what a consumer skips.
    const isLost = missing.includes(value) && !reader.stage.chapter.has_group && cell.matches('.r');
    cell.toggleAttribute('data-lost', isLost);
    cell.toggleAttribute('data-wiped', run?.wiped[Number(broker)]?.includes(value) === true);
  }

  for (const node of findAll('.player .node')) {
    const isHit = run != null && hit.includes(node.dataset.machine ?? '');
    node.toggleAttribute('data-hit', isHit);
    if (isHit) node.append(make('mark', 'struck', is_power_loss ? word('wiped') : localized(fault)));
  }
}

/** The requests and responses of the records whose acknowledgement is lost. @param {Position | null} run */
function lineRow(run) {
  const lane = make('div', 'lane messages');
  for (const [value, passages] of run?.lost_acks ?? []) {
    passages.forEach((passage, i) => {
      const message = lane.appendChild(make('span', `is-${passage}`));
      const symbol = passage === 'request' ? make('span', 'c e0', recordName(value)) : make('b', '', '✓');
      message.append(symbol, word(passage === 'request' && i > 0 ? 'again' : passage));
    });
  }
  return rowBelow(word('line'), '', lane);
}

/** The records at the end of the run, in the order in which they were sent. @param {Position | null} run */
function laterRow(run) {
  const mayRepeat = reader.stage.positions.some(({ repeated }) => repeated);
  const lane = make('div', mayRepeat ? 'lane may-repeat' : 'lane');
  for (const [value, times] of run?.later ?? []) {
    const cell = lane.appendChild(make('span', times ? 'c e0' : 'c hole', recordName(value)));
    if (!times) cell.title = word('missing', recordName(value));
    if (times == null) cell.classList.add('mild');
    if (times != null && times > 1) {
      cell.classList.add('twice');
      cell.append(make('sup', '', `×${times}`));
    }
  }

  if (!run) lane.append('?');
  return rowBelow(word('later'), word(reader.stage.chapter.has_group ? 'processed' : 'stored'), lane);
}

/** A row below the machines. @param {string} title @param {string} note @param {HTMLElement} lane */
function rowBelow(title, note, lane) {
  const name = make('div', 'name');
  name.append(make('b', '', title), make('small', '', note));

  const row = make('div', 'later');
  // The sentence below says the same.
  row.ariaHidden = 'true';
  row.append(name, lane);
  return row;
}

new ResizeObserver(() => {
  if (!$('.map').hasChildNodes()) return;
  fitCells();
  drawWires();
}).observe($('.board'));
