// The result of the run, and the list of its faults.
import { find, make } from '../../../lab-3-report/script/dom.js';
import { current } from './data.js';
import { change, player } from './scenario.js';

/** @param {string} text */
const capitalized = text => text[0].toUpperCase() + text.slice(1);

export function drawResult() {
  const { headline, is_harmless, is_bug, account } = current.played.runs[player.moment.tab];
  const className = `headline ${is_harmless ? '' : is_bug ? 'bad' : 'loss'}`;
  Object.assign(find('.headline', HTMLElement), { className, textContent: capitalized(headline) });
  find('.result details', HTMLElement).hidden = !account;
  find('.result summary', HTMLElement).textContent = account ? capitalized(account.title) : '';
  find('.result ol', HTMLElement).replaceChildren(...(account?.lines ?? []).map(line => make('li', '', line)));
}

export function drawSchedule() {
  const items = current.played.faults.map(({ action, target }, index) => {
    const text = `${action} ${target}`.trimEnd();
    const start = player.moment.run.changes.find(c => c.kind === 'fault' && c.fault === index);
    const when = make('button', '', start ? `${(start.at / 1e6).toFixed(3)} s` : 'never');
    when.disabled = !start;
    when.title = 'Go to this moment';
    if (start) when.onclick = () => player.go(start.at);
    const remove = make('button', '', '✕');
    remove.setAttribute('aria-label', `Remove ${text}`);
    remove.onclick = () => change({ remove: index });
    const item = make('li');
    item.append(when, make('span', '', text), remove);
    return item;
  });
  find('.schedule ol', HTMLElement).replaceChildren(...(items.length ? items : [make('li', 'none', 'None yet.')]));
}
