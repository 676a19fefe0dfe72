// The result of the run, and the list of its faults.
import { find, make } from '../../../report/run-report/script/dom.js';
import { current } from './data.js';
import { change, player } from './scenario.js';
import { language, say, seconds } from './words.js';

/** @param {string} text */
const capitalized = text => text[0].toUpperCase() + text.slice(1);

export function drawResult() {
  const { headline, is_harmless, is_bug, account } = current.played.runs[player.moment.tab];
  const [title, lines] = account?.[language()] ?? ['', []];
  const className = `headline ${is_harmless ? '' : is_bug ? 'bad' : 'loss'}`;
  Object.assign(find('.headline', HTMLElement), { className, textContent: capitalized(headline[language()]) });
  find('.result details', HTMLElement).hidden = !account;
  find('.result summary', HTMLElement).textContent = title && capitalized(title);
  find('.result ol', HTMLElement).replaceChildren(...lines.map(line => make('li', '', line)));
}

export function drawSchedule() {
  const items = current.played.faults.map((_, index) => {
    const text = player.moment.run.faults[index][language()];
    const start = player.moment.run.changes.find(c => c.kind === 'fault' && c.fault === index);
    const when = make('button', '', start ? seconds(start.at) : say('never'));
    when.disabled = !start;
    when.title = say('goThere');
    if (start) when.onclick = () => player.go(start.at);
    const remove = make('button', '', '✕');
    remove.setAttribute('aria-label', say('remove', text));
    remove.onclick = () => {
      // The other faults get new numbers, so none can be removed until the list is drawn again.
      for (const other of document.querySelectorAll('.schedule li button')) other.setAttribute('disabled', '');
      change({ remove: index });
    };
    const item = make('li');
    item.append(when, make('span', '', text), remove);
    return item;
  });
  find('.schedule ol', HTMLElement).replaceChildren(...(items.length ? items : [make('li', 'none', say('none'))]));
}
