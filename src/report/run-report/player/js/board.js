// The board has a row for each producer, broker and consumer. This module lays it out and scrolls it. In a
// lesson, the board contains the map, and each row is inside its machine.
import { findAll, make } from '../../script/dom.js';
import { data } from './data.js';
import { DETAILS, drawDetail } from './details.js';
import { someRanges } from './groups.js';
import { Lane } from './lane.js';
import { drawnNode, nodeNamed } from './map.js';
import { brokerBars, brokerRow, producerRow, readerBars, readerRow } from './rows.js';
import { range } from './run.js';
import { isTaught, labelWithTerm } from './terms.js';
import { $, root, view } from './view.js';
import { recordName, t } from './words.js';
/** @import { State } from './state.js' */

const board = $('.board');
/** The producers are named by their nodes on the map. @type {{ producers: Map<number, Lane>, brokers: Lane[], details: Map<string, Lane>, readers: Lane[] }} */
let lanes;
// The length of the longest number in a cell.
let digits = 1;
// The number of cells in the widest row.
let columns = 1;

// On a phone, the name of a row stands above it.
const isNarrow = () => innerWidth <= 640;

/** @param {number} [columnsMin] */
export function buildBoard(columnsMin = 0) {
  const { partition, from, to, log_end, about, map, brokers, readers, partitions, details = [] } = view.run;
  board.setAttribute('aria-label', t('board', partition, from, to - 1));
  const title = [partitions ? t('logs') : t('board', partition, from, to - 1)];
  if (!partitions && (from > 0 || to < log_end)) title.push(t('part', log_end - 1));
  const harmed = someRanges(about?.offsets ?? []);
  if (harmed) title.push(t('harmed', harmed));
  $('.closeup h3').textContent = title.join(' · ');
  const senders = map.nodes.filter(({ kind, slots }) => kind === 'producer' && slots.length);
  const names = senders.flatMap(({ slots }) => slots.map(([[, [value]]]) => recordName(value)));
  digits = Math.max(String(to).length, ...names.map(name => name.length));
  // The board of a lesson does not scroll, and a producer can have more records than any log.
  columns = Math.max(to - from, ...(data.lesson ? senders.map(({ slots }) => slots.length) : []), columnsMin);
  board.style.setProperty('--n', String(columns));
  board.classList.toggle('long', digits > 3);
  // A cell of a report also needs room for its offset, after an @.
  if (!data.lesson) digits = Math.max(digits, `@${to}`.length);
  lanes = {
    producers: new Map(senders.map(node => [map.nodes.indexOf(node), new Lane('sends')])),
    brokers: brokers.map(() => new Lane('')),
    details: new Map(details.filter(name => name in DETAILS).map(name => [name, new Lane('detail')])),
    readers: readers.map(() => new Lane(partitions ? 'reader part' : 'reader')),
  };
  if (data.lesson) putRowsIntoMachines();
  else stackRows();
  fitCells();
}

function putRowsIntoMachines() {
  const { brokers, readers } = view.run;
  for (const [node, lane] of lanes.producers) drawnNode(node).box.append(lane.row);
  for (const [i, id] of brokers.entries()) nodeNamed(`broker-${id}`).append(lanes.brokers[i].row);
  for (const lane of lanes.details.values()) nodeNamed(`broker-${brokers[0]}`).append(lane.row);
  for (const [i, { name }] of readers.entries()) nodeNamed(name).append(lanes.readers[i].row);
  // The offsets are those of the logs, so they stay away from the producer's records.
  $('.place').append(ruler());
  board.replaceChildren($('.map'));
}

function stackRows() {
  const { readers } = view.run;
  // The rows of a topic's consumers come partition by partition, but the rows of a group belong together.
  const groups = [...new Set(readers.map(({ group }) => group))];
  const byGroup = groups.flatMap(group => lanes.readers.filter((_, i) => readers[i].group === group));
  const below = [...lanes.brokers, ...lanes.details.values(), ...byGroup];
  const above = [...lanes.producers.values()];
  board.replaceChildren(...above.map(lane => lane.row), ruler(), ...below.map(lane => lane.row));
}

function ruler() {
  const { from, to } = view.run;
  const stride = to > 999 ? 5 : to > 99 ? 2 : 1;
  const name = make('div', 'who');
  name.append(labelWithTerm(t('offset')));
  const numbers = make('div', 'lane');
  numbers.append(...range(from, to).map(offset => make('i', '', offset % stride ? '' : offset)));
  const row = make('div', 'row ruler');
  row.setAttribute('aria-hidden', 'true');
  row.append(name, numbers);
  return row;
}

/** @param {State} state @param {boolean} isAnimated */
export function drawBoard(state, isAnimated) {
  for (const [node, lane] of lanes.producers) lane.setCells(producerRow(lane, state, view.run.map.nodes[node]), isAnimated);
  lanes.brokers.forEach((lane, i) => {
    lane.setCells(brokerRow(lane, state, view.run.brokers[i]), isAnimated);
    brokerBars(lane, state, view.run.brokers[i]);
  });
  for (const [name, lane] of lanes.details) drawDetail(lane, state, name);
  lanes.readers.forEach((lane, i) => {
    lane.setCells(readerRow(lane, state, i), isAnimated);
    readerBars(lane, state, i);
  });
  $('.ruler').hidden = !isTaught('offset');
  const marked = String(view.record ?? view.run.about?.value);
  const cells = findAll('.c', board);
  for (const cell of cells) cell.classList.toggle('chosen', cell.dataset.value === marked);
  // Tab reaches one record, and the arrow keys reach the others.
  if (!isAnimated && cells.length && !cells.some(cell => cell.tabIndex === 0)) cells[0].tabIndex = 0;
}

/** Makes the cells as wide as the page allows. In a report, they stay wide enough for their numbers, and scroll. */
export function fitCells() {
  if (data.lesson) {
    const lane = findAll('.lane', board).find(lane => lane.clientWidth > 0);
    const step = Math.floor(((lane?.clientWidth ?? 0) - 6) / columns);
    const isDense = step < 25;
    board.classList.toggle('dense', isDense);
    root.style.setProperty('--c', `${Math.min(44, step - (isDense ? 1 : 3))}px`);
    return;
  }

  const names = isNarrow() ? 0 : 10.5 * parseFloat(getComputedStyle(document.documentElement).fontSize);
  const width = Math.floor((board.clientWidth - 10 - names) / columns) - 3;
  const fitted = width < 22 ? 27 : Math.min(44, width);
  root.style.setProperty('--c', `${Math.max(fitted, digits > 3 ? digits * 7 + 9 : 0)}px`);
}

/** Fades the right edge if there are more cells behind it. */
export function fadeEdge() {
  board.classList.toggle('more', !data.lesson && board.scrollLeft + board.clientWidth < board.scrollWidth - 8);
}

/** Scrolls to the marked record, or else to the newest one. */
export function scrollBoard() {
  const cells = findAll('.row:not(.sends) .c', board).sort((a, b) => b.offsetLeft - a.offsetLeft);
  const cell = cells.find(cell => cell.matches('.chosen')) ?? cells[0];
  if (cell && board.scrollWidth > board.clientWidth) {
    const names = isNarrow() ? 0 : $('.board .who').offsetWidth;
    const least = cell.offsetLeft + 2 * cell.offsetWidth - (board.clientWidth - names);
    board.scrollLeft = Math.max(least, Math.min(board.scrollLeft, cell.offsetLeft - cell.offsetWidth));
  }
  fadeEdge();
}

/**
 * Focuses the nearest cell in a direction.
 * @param {Element} cell
 * @param {{ x: number, y: number }} direction
 */
export function focusNeighbour(cell, direction) {
  const cells = findAll('.c', board);
  const here = cell.getBoundingClientRect();
  const candidates = cells.flatMap(other => {
    const there = other.getBoundingClientRect();
    const [x, y] = [there.x - here.x, there.y - here.y];
    const ahead = x * direction.x + y * direction.y;
    // A step to the side stays in its row if it can.
    const aside = direction.x ? Math.abs(y) * 99 : Math.abs(x);
    return ahead > 4 ? { other, distance: ahead + aside } : [];
  });
  const next = candidates.sort((a, b) => a.distance - b.distance)[0]?.other;
  if (!next) return;
  for (const other of cells) other.tabIndex = other === next ? 0 : -1;
  next.focus();
}
