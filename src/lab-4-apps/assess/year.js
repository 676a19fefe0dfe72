// Recomputes the year, like `year` in mod.rs, when the reader changes how often an incident happens.
import { embedded, findAll } from '../../lab-3-report/script/dom.js';

/**
 * @typedef {object} Cell
 * @property {number} runs
 * @property {number} with_loss
 * @property {[number, number]} interval_95
 * @property {number} mean_lost
 * @property {number} mean_pause_ms
 */

/** One row for each incident, with one cell for each set of settings. @type {{ name: string, cells: Cell[] }[]} */
const rows = embedded('#data');
const inputs = [...document.querySelectorAll('input')];

/** @param {string} incident */
const timesAYear = incident => Number(inputs.find(input => input.id === incident)?.value ?? 0);

/** @param {Cell} cell */
const share = cell => cell.with_loss / Math.max(cell.runs, 1);

/** @param {number} perYear */
function frequency(perYear) {
  if (perYear === 0) return 'none seen';
  return perYear > 0.66 ? `${perYear.toFixed(1)} a year` : `1 in ${(1 / perYear).toFixed(0)} years`;
}

/** @param {number} column */
function figures(column) {
  /** @param {(cell: Cell, times: number) => number} figure */
  const sum = figure => rows.reduce((sum, row) => sum + figure(row.cells[column], timesAYear(row.name)), 0);
  const losses = sum((cell, times) => times * share(cell));
  const margin = Math.sqrt(sum((cell, times) => (times * (cell.interval_95[1] - share(cell))) ** 2));
  const records = sum((cell, times) => times * cell.mean_lost);
  const seconds = sum((cell, times) => (times * cell.mean_pause_ms) / 1000);
  return [frequency(losses), frequency(losses + margin), records.toFixed(0), `${seconds.toFixed(0)} s`];
}

addEventListener(
  'input',
  () => {
    const texts = rows[0].cells.flatMap((_, column) => figures(column));
    for (const [i, element] of findAll('.year').entries()) element.textContent = texts[i];
  },
  { capture: true },
);
