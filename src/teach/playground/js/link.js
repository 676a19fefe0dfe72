// The page's address holds the scenario, so a link repeats the run. This module opens such links, and copies them.
import { find, make } from '../../../report/run-report/script/dom.js';
import { current } from './data.js';
import { ownHomework } from './homework.js';
import { unpack } from './packing.js';
import { addressOf, editor, notify, player, run, setText } from './scenario.js';
import { amend, entry } from './undo.js';
import { say } from './words.js';

/** Shows the scenario in the address. If there is none, the address gets that of the page. */
export async function openLink() {
  const parts = location.hash.split('/').slice(2, 4).filter(Boolean);
  // A link whose end was cut off can still have a whole scenario.
  const [scenario, homework = null] = await Promise.all(parts.map(part => unpack(part).catch(() => null)));
  const linked = scenario ?? current.text;

  // After a reload, the history also has a text that could not be run, and so never reached the address.
  const { depth = 0, text = linked } = entry() ?? {};
  amend({ depth, text, homework: ownHomework ?? homework });
  setText(text);

  player.address = await addressOf(linked);
  if (linked === current.text) player.go(player.moment.at);
  else await run({ text: linked }, 'notRun');
  if (scenario === null) notify(say('damaged'));
  if (text !== linked && text === entry()?.text) run({ text, at: player.moment.at });
}

export async function copyLink() {
  const link = location.href;
  // A page that is not served over HTTPS or from this machine has no clipboard.
  const isCopied = await navigator.clipboard?.writeText(link).then(() => true, () => false);
  const said = find('.shared', HTMLElement);
  said.textContent = isCopied ? say('copied') : say('copyYourself');
  if (editor.dataset.module) return;
  said.append(say('elsewhere'), make('code', '', "faultline play 'LINK'"));
}
