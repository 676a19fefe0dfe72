// Words the hint of ../hint.rs, and marks the button that it names.
import { findAll, make } from '../../../report/run-report/script/dom.js';
import { beginFirstChallenge } from './challenges.js';
import { current } from './data.js';
import { change, player } from './scenario.js';
import { say } from './words.js';
/** @import { Hint } from './data.js' */
/** @import { Target } from './faults.js' */

const element = document.querySelector('.hint');

/** `records 3, 7–9` @param {number[]} values In ascending order. */
function records(values) {
  const firsts = values.filter(value => !values.includes(value - 1));
  const lasts = values.filter(value => !values.includes(value + 1));
  const ranges = firsts.map((first, i) => (first === lasts[i] ? first : `${first}–${lasts[i]}`));
  return say(values.length > 1 ? 'hint-records' : 'hint-record', ranges.join(say('comma')));
}

/** @param {Hint | null} hint */
function words(hint) {
  if (hint?.step !== 'lost') return say(`hint-${hint?.step ?? 'free'}`);
  const alone = hint.alone?.length ? say('hint-alone', records(hint.alone)) : '';
  const truncated = hint.truncated?.length ? say('hint-truncated', records(hint.truncated)) : '';
  return alone + truncated;
}

/** @param {Target} selected */
export function drawHint(selected) {
  if (!element) return;
  const { hint } = current.played.runs[player.moment.tab];
  const text = words(hint);
  element.classList.toggle('is-about-records', hint != null && hint.step !== 'slowFollowers');
  // The power must not fail before the followers have fallen behind.
  if (selected.join() === 'broker(1)' && !player.classList.contains('playing'))
    for (const button of findAll('.act button')) button.classList.toggle('suggested', hint != null && button.dataset.action === hint.step);
  if (element.firstChild?.textContent === text) return;

  element.textContent = text;
  if (hint?.step === 'lost') {
    element.appendChild(make('button', 'suggested', say('tryAll'))).onclick = () => change({ set: { key: 'acks', value: 'all' } });
  } else if (hint?.step === 'saved') {
    element.appendChild(make('button', '', say('challenge'))).onclick = beginFirstChallenge;
  }
}
