// Notes each step of a lesson, and offers the way back to the step of the last visit.
import { find } from '../../../report/run-report/script/dom.js';
import { recall, remember } from './progress.js';
/** @import { Player } from '../../../report/run-report/player/js/view.js' */

const player = /** @type {HTMLElement & Player} */ (find('.player', HTMLElement));
const resume = find('.resume', HTMLAnchorElement);
const name = resume.dataset.lesson ?? '';

/** The run and the step in the address. */
function position() {
  const [run, step] = location.hash.slice(1).split('/');
  return step ? `${run}/${step}` : '';
}

function note() {
  const { lessons } = recall();
  const { run, at } = player.moment;
  const isDone = lessons[name]?.isDone || at >= run.times[run.stops[run.stops.length - 1].frame];
  if (position()) lessons[name] = { at: position(), isDone };
  remember({ lessons });
}

const before = recall().lessons[name];
if (before && !before.isDone && !position()) Object.assign(resume, { hidden: false, hash: before.at });
let timer = 0;
player.addEventListener('moment', () => {
  resume.hidden = true;
  // The player writes the address after this event.
  clearTimeout(timer);
  timer = setTimeout(note);
});
