// One row of the board. It keeps the elements that did not change, so they keep their focus and their animations.
import { make } from '../../script/dom.js';
import { data } from './data.js';
import { labelWithTerm } from './terms.js';
import { view } from './view.js';

/**
 * @typedef {object} Cell
 * @property {string} key Identifies the cell from frame to frame.
 * @property {number} [offset] Cells without an offset follow each other.
 * @property {number | ''} value
 * @property {string | number} text
 * @property {string} className
 * @property {string} label
 * @property {string} [badge]
 * @property {string} [superscript]
 *
 * @typedef {{ text: string, className?: string }} Note
 */

/** The place of a position in the picture. All before its offsets share one, and so do all after them. @param {number} offset */
export const placeOf = offset => Math.max(view.run.from - 1, Math.min(view.run.to + 1, offset));

export class Lane {
  header = make('div', 'who');
  track = make('div', 'lane');
  #drawnHeader = '';
  /** @type {Map<string, { element: HTMLElement, drawn: string }>} */
  #cells = new Map();
  /** @type {Map<string, HTMLElement>} */
  #bars = new Map();

  /** @param {string} className */
  constructor(className) {
    this.row = make('div', `row ${className}`);
    this.row.setAttribute('role', 'row');
    this.header.setAttribute('role', 'rowheader');
    this.row.append(this.header, this.track);
  }

  /**
   * Notes stand beside the name if there is a list of pills.
   * @param {string} name
   * @param {Note[]} notes
   * @param {Note[]} [pills]
   */
  setHeader(name, notes, pills) {
    const drawn = JSON.stringify([name, notes, pills]);
    if (this.#drawnHeader === drawn) return;
    this.#drawnHeader = drawn;
    const title = make('div');
    title.append(make('b', '', name));
    this.header.replaceChildren(title);
    for (const { text, className } of notes) (pills ? title : this.header).append(' ', labelWithTerm(text, className));
    for (const { text, className } of pills ?? []) this.header.append(labelWithTerm(text, `pill ${className}`));
  }

  /** @param {Cell[]} cells @param {boolean} isAnimated New cells then fade in. */
  setCells(cells, isAnimated) {
    const before = this.#cells;
    this.#cells = new Map();
    for (const cell of cells) {
      const old = before.get(cell.key);
      const element = old?.element ?? this.#addCell();
      const drawn = JSON.stringify(cell);
      before.delete(cell.key);
      this.#cells.set(cell.key, { element, drawn });
      if (old?.drawn !== drawn) paint(element, cell);
      element.classList.toggle('new', isAnimated && !old);
    }
    for (const { element } of before.values()) element.remove();
  }

  #addCell() {
    const element = this.track.appendChild(make('span', 'c'));
    element.setAttribute('role', 'gridcell');
    element.tabIndex = -1;
    return element;
  }

  /**
   * Moves a vertical bar, or removes it. A bar outside of the picture stands at its edge, and points outwards.
   * @param {string} name
   * @param {number | null} offset
   * @param {string} text
   */
  setBar(name, offset, text) {
    let bar = this.#bars.get(name);
    if (offset == null) {
      bar?.remove();
      this.#bars.delete(name);
      return null;
    }
    if (!bar) {
      bar = this.track.appendChild(make('div', `bar ${name}`));
      bar.setAttribute('aria-hidden', 'true');
      this.#bars.set(name, bar);
    }
    const { from, to } = view.run;
    bar.style.setProperty('--at', String(Math.max(from, Math.min(to, offset)) - from));
    bar.classList.toggle('left', offset - from > (to - from) / 2);
    const label = `${offset < from ? '◂ ' : ''}${text}${offset > to ? ' ▸' : ''}`;
    bar.replaceChildren(...(label ? [labelWithTerm(label)] : []));
    return bar;
  }
}

/** @param {HTMLElement} element @param {Cell} cell */
function paint(element, { offset, value, text, className, label, badge, superscript }) {
  element.className = `c ${className}`;
  element.classList.toggle('numbered', Number(value) >= 1e6);
  element.textContent = String(text);
  if (badge) element.append(make('u', '', badge));
  if (superscript) element.append(make('sup', '', superscript));
  element.setAttribute('aria-label', label);
  element.title = label;
  element.dataset.value = String(value);
  if (offset == null) return;
  // Texts name a record by its value or by its offset, so the cell shows both if they differ.
  element.dataset.offset = String(offset);
  element.classList.toggle('moved', !data.lesson && Number(value) >= 0 && value !== offset);
  element.style.gridColumn = String(offset - view.run.from + 1);
  element.style.gridRow = '1';
}
