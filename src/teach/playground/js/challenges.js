// The panel of the challenges. It shows the simulator's ruling, see ../challenges/mod.rs.
import { embedded, find, make } from '../../../report/run-report/script/dom.js';
import { recall, remember } from '../../lesson/js/progress.js';
import { current } from './data.js';
import { begin, player } from './scenario.js';
import { say } from './words.js';

/** @type {{ name: string, text: string }[]} */
const CHALLENGES = embedded('#challenges');
const panel = find('.challenge', HTMLElement);
const levels = CHALLENGES.map(() => make('button'));
const solved = new Set(recall().challenges);
let shownIndex = -1;
/** The last scenario that was no challenge. */
let ownText = '';

export const beginFirstChallenge = () => begin(CHALLENGES[0].text);

export function listenToChallenges() {
  find('.levels', HTMLElement).append(...levels);
  levels.forEach((level, index) => {
    level.onclick = () => begin(CHALLENGES[index].text);
  });

  find('[name=challenges]', HTMLElement).onclick = beginFirstChallenge;
  find('[name=retry]', HTMLElement).onclick = () => begin(CHALLENGES[shownIndex].text);
  find('[name=harder]', HTMLElement).onclick = () => begin(CHALLENGES[shownIndex + 1].text);

  // A page that was opened with a saved challenge has no other scenario to return to.
  const { text, played } = current;
  ownText = text;
  const leave = find('[name=leave]', HTMLElement);
  leave.hidden = Boolean(played.runs[0].attempt);
  leave.onclick = () => begin(ownText);
}

export function drawChallenge() {
  const { attempt } = current.played.runs[player.moment.tab];
  panel.hidden = !attempt;
  if (!attempt) {
    ownText = current.text;
    return;
  }

  const { challenge, standing } = attempt;
  const isSolved = standing === 'solved';
  if (isSolved && !solved.has(challenge)) {
    solved.add(challenge);
    remember({ challenges: [...new Set([...recall().challenges, challenge])] });
  }

  const index = CHALLENGES.findIndex(({ name }) => name === challenge);
  const hint = find('details', HTMLDetailsElement, panel);
  if (index !== shownIndex) hint.open = false;
  hint.hidden = isSolved;
  shownIndex = index;

  panel.dataset.standing = standing;
  write('h2', say(`${challenge}-title`));
  write('.goal', say(`${challenge}-goal`));
  write('details p', say(`${challenge}-hint`));
  write('.standing b', say(standing));
  write('.standing span', isSolved ? say(`${challenge}-why`) : '');
  find('[name=harder]', HTMLElement).hidden = !isSolved || index === CHALLENGES.length - 1;
  drawLevels();
}

function drawLevels() {
  CHALLENGES.forEach(({ name }, index) => {
    const label = solved.has(name) ? `${index + 1}✓` : `${index + 1}`;
    write(`.levels :nth-child(${index + 1})`, label);
    levels[index].title = say(`${name}-title`);
    levels[index].ariaCurrent = String(index === shownIndex);
  });
}

/**
 * Leaves an unchanged text alone, because a screen reader would announce it in every frame.
 * @param {string} selector
 * @param {string} text
 */
function write(selector, text) {
  const element = find(selector, HTMLElement, panel);
  if (element.textContent !== text) element.textContent = text;
}
