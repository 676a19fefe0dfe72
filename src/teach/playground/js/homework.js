// The panel of a homework. It marks the text of the editor whenever that changes. See ../homework.rs.
// A menu edits the text itself, so the text always has what the menus show, even while no mark arrives.
import { embedded, find, make } from '../../../report/run-report/script/dom.js';
import { editor, newSimulator, replace } from './scenario.js';
import { entry } from './undo.js';
import { say } from './words.js';

/**
 * @typedef {{ text: string, choice: string | null, label: string | null }} Part
 * @typedef {{ label: string, text: string }} Offer
 *
 * @typedef {object} Sheet
 * @property {string} homework
 * @property {Record<string, string>} task
 * @property {number} seeds
 * @property {[name: string, offers: Offer[]][]} menus
 * @property {Part[]} answer
 *
 * @typedef {{ mark: { result: string }, reasons: Record<string, string> | null, sheet: Sheet | null }} MarkResponse
 */

/** @type {Sheet | null} */
const firstSheet = embedded('#sheet');
/** The teacher's file from which this page was made. */
export const ownHomework = firstSheet?.homework ?? null;

const panel = find('.homework', HTMLElement);
// A new run stops the page's simulator, so marks have their own.
const simulator = newSimulator();
/** The parts of each answer that is known, by its text. @type {Map<string, Part[]>} */
const answers = new Map();
let drawnHomework = '';
let latestRequest = 0;

/** @param {Part[]} parts */
function learn(parts) {
  const text = parts.map(part => part.text).join('');
  answers.set(text, parts);
  return text;
}

/** @param {string} selector @param {Record<string, string>} texts By language. */
function write(selector, texts) {
  const spans = Object.entries(texts).map(([lang, text]) => Object.assign(make('span', '', text), { lang }));
  find(selector, HTMLElement, panel).replaceChildren(...spans);
}

/** @param {Sheet} sheet */
function drawSheet({ homework, task, seeds, menus, answer }) {
  if (homework !== drawnHomework) {
    drawnHomework = homework;
    answers.clear();
    write('.task', task);
    for (const number of panel.querySelectorAll('.seeds')) number.textContent = String(seeds);
    find('.menus', HTMLElement, panel).replaceChildren(...menus.map(([name, offers]) => menu(name, offers)));
  }
  learn(answer);
  panel.hidden = false;
}

/** @param {string} name @param {Offer[]} offers */
function menu(name, offers) {
  const select = make('select');
  select.dataset.choice = name;
  select.append(...offers.map(({ label }) => new Option(label)));
  select.onchange = () => {
    const offer = offers[select.selectedIndex];
    const parts = answers.get(editor.value);
    if (parts) replace(learn(parts.map(part => (part.choice === name ? { ...part, ...offer } : part))));
  };

  const label = make('label', '', `${name} `);
  label.append(select);
  return label;
}

/** The menus are empty and disabled while the page does not know what the text says. @param {string} result */
function drawAnswer(result) {
  panel.dataset.result = result;
  find('.reason', HTMLElement, panel).textContent = result ? '' : '…';
  for (const select of panel.querySelectorAll('select')) {
    const part = answers.get(editor.value)?.find(({ choice }) => choice === select.dataset.choice);
    select.value = part?.label ?? '';
    select.disabled = !part;
  }
}

async function check() {
  const number = ++latestRequest;
  const homework = entry()?.homework;
  panel.hidden = homework !== drawnHomework;
  if (!homework) return;

  drawAnswer('');
  /** @type {MarkResponse | Error} */
  const response = await simulator.respond({ homework, text: editor.value }).catch(error => error);
  if (number !== latestRequest) return;
  if (response instanceof Error) {
    find('.reason', HTMLElement, panel).textContent = say('notMarked');
    return;
  }

  if (response.sheet) drawSheet(response.sheet);
  drawAnswer(response.mark.result);
  write('.reason', response.reasons ?? {});
}

export function listenToHomework() {
  if (firstSheet) drawSheet(firstSheet);
  find('[name=restart]', HTMLElement, panel).onclick = () => replace(drawnHomework);
  find('[name=hand-in]', HTMLElement, panel).onclick = () => find('[name=save]', HTMLElement).click();
  editor.addEventListener('text', check);
  editor.addEventListener('input', () => {
    latestRequest++;
    drawAnswer('');
  });
}
