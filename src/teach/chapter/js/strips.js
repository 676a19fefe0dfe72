// The strips, and the handle above them. A position gets its bar when the reader has tried it, or has solved the task.
import { isTaught } from '../../../report/run-report/player/js/terms.js';
import { view } from '../../../report/run-report/player/js/view.js';
import { localized } from '../../../report/run-report/player/js/words.js';
import { find, make } from '../../../report/run-report/script/dom.js';
import { harmOf, stages, word } from './chapters.js';
import { hasTried, isSolved, reader } from './reader.js';
/** @import { Stage } from './chapters.js' */

export const rail = find('.rail', HTMLElement);
export const input = find('.rail input', HTMLInputElement);

/** The label of the handle's position. */
const handleText = () => localized(reader.stage.chapter.handle).replace('{}', reader.stage.chapter.labels[reader.position]);

/** The strips that this one is compared with, and itself. */
function shownStages() {
  const { chapter } = reader.stage;
  const untilNow = stages.slice(0, stages.indexOf(reader.stage) + 1);
  return untilNow.filter(stage => stage.chapter === chapter || (chapter.series != null && stage.chapter.series === chapter.series));
}

export function drawStrips() {
  const { stage, position, hasMoved } = reader;
  const { labels, is_time, is_power_loss, bars } = stage.chapter;
  const shown = shownStages();
  const highest = Math.max(1, ...shown.flatMap(({ positions }) => positions.map(harmOf)));

  find('.heads span:first-child', HTMLElement).textContent = localized(bars);
  find('.heads span:last-child', HTMLElement).textContent = word(is_time ? 'moments' : 'harmed');
  find('.strips', HTMLElement).replaceChildren(...shown.map(one => strip(one, highest)));
  find('.chart-of-runs', HTMLElement).classList.toggle('of-values', !is_time);

  const ticks = is_time ? [labels[0], labels[labels.length - 1]].map(label => word('seconds', label)) : labels;
  find('.axis', HTMLElement).replaceChildren(...ticks.map(tick => make('span', '', tick)));
  find('.bands', HTMLElement).replaceChildren(...bands());

  const handle = find('.handle', HTMLElement);
  const label = is_time ? word('seconds', labels[position]) : handleText();
  const isFresh = is_time ? !hasMoved : position === 0 && !isSolved(stage);
  handle.style.setProperty('--along', String((position + 0.5) / labels.length));
  handle.classList.toggle('plug', is_time && is_power_loss);
  handle.classList.toggle('fresh', isFresh);
  find('span', HTMLElement, handle).textContent = isFresh ? word('drag') : label;
  Object.assign(input, { max: String(labels.length - 1), value: String(position), ariaLabel: localized(bars), ariaValueText: handleText() });
}

/** @param {Stage} stage @param {number} highest The harm that fills the height. */
function strip(stage, highest) {
  const bars = make('div', 'bars');
  const solved = isSolved(stage);
  stage.positions.forEach((position, i) => {
    const bar = bars.appendChild(make('i'));
    if (!hasTried(stage, i) && !solved) return;
    bar.className = position.missing ? 'is-lost' : position.repeated ? 'is-twice' : 'is-ack';
    bar.classList.toggle('untried', !hasTried(stage, i));
    if (harmOf(position)) bar.style.height = `${15 + (85 * harmOf(position)) / highest}%`;
  });

  const row = make('div', stage === reader.stage ? 'strip current' : 'strip');
  const name = row.appendChild(make('button', '', localized(stage.name).replaceAll('.', '.\u200b')));
  name.dataset.stage = String(stages.indexOf(stage));
  row.append(bars, total(stage));
  return row;
}

/** The harm of a strip is told when it is solved. That of a setting is the harm at the handle. @param {Stage} stage */
function total(stage) {
  const { positions, chapter, price } = stage;
  const output = make('span', 'total');
  if (chapter.is_time && !isSolved(stage)) {
    output.textContent = '?';
    return output;
  }

  const count = chapter.is_time ? positions.filter(harmOf).length : harmOf(positions[reader.position]);
  const kind = !count ? 'is-ack' : positions.some(({ missing }) => missing) ? 'is-lost' : 'is-twice';
  output.append(make('b', kind, count), chapter.is_time ? word('of', positions.length) : '');
  if (price) output.append(make('small', '', localized(price)));
  return output;
}

/** The periods of the other faults, and the one in which the leader is the whole ISR. */
function bands() {
  const { chapter } = reader.stage;
  const [first, second] = chapter.labels.map(Number);
  const [start, length] = [first - (second - first) / 2, chapter.labels.length * (second - first)];
  /** @param {string} className @param {string} name @param {number} from @param {number} to */
  const band = (className, name, from, to) => {
    const element = make('span', className, name);
    const [left, right] = [from, to].map(at => Math.max(0, Math.min(100, (100 * (at - start)) / length)));
    Object.assign(element.style, { left: `${left}%`, width: `${right - left}%` });
    return element;
  };

  const all = chapter.bands.map(([name, from, to]) => band('', localized(name), from, to));
  const roles = view.run.changes.filter(change => change.kind === 'roles');
  const alone = roles.findIndex(({ isr }) => isr.length === 1);
  // Before the task is solved, this band would give away its answer.
  if (chapter.is_time && alone > 0 && isTaught('isr') && isSolved(reader.stage)) {
    all.push(band('alone', word('alone'), roles[alone].at / 1e6, (roles[alone + 1]?.at ?? view.run.end) / 1e6));
  }
  return all;
}
