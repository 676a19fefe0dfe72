// The life of the selected record. Each machine has a vertical line.
import { findAll, make } from '../../script/dom.js';
import { lifeOf, readerMachine } from './events.js';
import { spoilerTime } from './questions.js';
import { introducer } from './sentences.js';
import { $, root, svg, view } from './view.js';
import { language, recordName, seconds, t } from './words.js';
/** @import { DiagramEvent, Machine } from './events.js' */
/** @import { Run } from './run.js' */
/** @import { Controls } from './view.js' */

const lifePanel = $('section.life');
/**
 * The life is built only when it changes, so its buttons keep the focus.
 * @type {{ run: Run, key: string, events: DiagramEvent[] } | null}
 */
let life = null;

/** @param {Controls} controls */
export function drawLife(controls) {
  const { run, record, frame } = view;
  lifePanel.hidden = record == null;
  if (record == null) {
    life = null;
    return;
  }
  const until = spoilerTime();
  const key = `${record}/${language()}/${until}`;
  if (life?.run !== run || life.key !== key) {
    life = { run, key, events: lifeOf(run, record).filter(({ at }) => at <= until) };
    const title = make('h3', '', t('life', recordName(record)));
    title.appendChild(make('button', 'close', `✕ ${t('close')}`)).onclick = () => controls.selectRecord(null);
    lifePanel.replaceChildren(title, eventList(life.events));
    drawLifeLines();
  }
  const buttons = findAll('li button', lifePanel);
  for (const [i, { at }] of life.events.entries()) buttons[i].classList.toggle('future', at > run.times[frame]);
}

export function drawLifeLines() {
  if (!life) return;
  const { events } = life;
  const involved = machines().filter(({ id }) => events.some(event => event.machine === id));
  drawLines(lifePanel, events, involved);
}

/** @returns {{ id: Machine, name: string }[]} */
function machines() {
  const { brokers, readers } = view.run;
  return [
    { id: 'producer', name: t('producer')[0] },
    ...brokers.map(id => ({ id, name: String(id) })),
    ...readers.map(({ name }, i) => ({ id: readerMachine(i), name: t('reader') + (name.match(/\d+$/) ?? '') })),
  ];
}

/** @param {DiagramEvent[]} events */
function eventList(events) {
  const list = make('ol');
  const introduce = introducer(view.run);
  for (const { at, text } of events) {
    const button = list.appendChild(make('li')).appendChild(make('button'));
    button.append(make('time', '', seconds(at)), make('span', '', introduce(text)));
    button.onclick = () => root.go(at);
  }
  return list;
}

/** @param {Element} panel @param {DiagramEvent[]} events @param {{ id: Machine, name: string }[]} columns */
function drawLines(panel, events, columns) {
  const items = findAll('li', panel);
  if (!items.length) return;
  /** @param {Machine} machine */
  const x = machine => 12 + columns.findIndex(({ id }) => id === machine) * 24;
  /** @param {number} i */
  const y = i => items[i].offsetTop - items[0].offsetTop + items[i].offsetHeight / 2 + 18;
  // The picture's width decides where the texts wrap, so it is added before they are measured.
  panel.querySelector('svg')?.remove();
  const picture = panel.appendChild(svg('svg', { width: columns.length * 24, height: 0, 'aria-hidden': 'true' }));
  const height = y(items.length - 1) + 14;
  picture.setAttribute('height', String(height));
  for (const { id, name } of columns) {
    picture.append(svg('text', { x: x(id), y: 11 }, name), svg('line', { x1: x(id), x2: x(id), y1: 16, y2: height }));
  }
  events.forEach(({ machine, cause, isLoss }, i) => {
    if (machine == null) return;
    if (cause?.machine != null) {
      const y1 = events.includes(cause) ? y(events.indexOf(cause)) : 16;
      picture.append(svg('line', { x1: x(cause.machine), y1, x2: x(machine), y2: y(i), class: 'told' }));
    }
    picture.append(svg('circle', { cx: x(machine), cy: y(i), r: 4.5, class: isLoss ? 'loss' : '' }));
  });
}
