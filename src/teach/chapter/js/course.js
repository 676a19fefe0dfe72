// Starts the page of chapters, and handles the mouse, the finger and the keyboard.
import { language } from '../../../report/run-report/player/js/words.js';
import { find, make } from '../../../report/run-report/script/dom.js';
import { chapters, stages } from './chapters.js';
import { drawList } from './list.js';
import { moveHandle, open, readAddress, reader, writeAddress } from './reader.js';
import { drawScene } from './scene.js';
import { drawNarration } from './narration.js';
import { drawStrips, input, rail } from './strips.js';
/** @import { Stage } from './chapters.js' */

/** @param {boolean} isNew Whether the strip, the language or the width has changed. */
function draw(isNew) {
  drawNarration(isNew);
  drawScene(isNew);
  drawStrips();
  if (!isNew) return;
  document.title = `${find(`h1 [lang=${language()}]`, HTMLElement).textContent} · Faultline`;
  drawList();
}

/** @param {number} to @param {boolean} isDragged */
function pull(to, isDragged) {
  moveHandle(to, isDragged);
  draw(false);
}

/** @param {Stage} stage */
function show(stage) {
  open(stage);
  draw(true);
  writeAddress();
  input.focus({ preventScroll: true });
  find('.opening', HTMLElement).scrollIntoView({ block: 'nearest' });
}

/** @param {PointerEvent} event */
function positionUnder(event) {
  const { left, width } = rail.getBoundingClientRect();
  return Math.floor(((event.clientX - left) / width) * reader.stage.positions.length);
}

rail.onpointerdown = event => {
  rail.setPointerCapture(event.pointerId);
  pull(positionUnder(event), false);
};
rail.onpointermove = event => {
  if (rail.hasPointerCapture(event.pointerId)) pull(positionUnder(event), true);
};
rail.onpointerup = writeAddress;
rail.onclick = () => input.focus({ preventScroll: true });
input.oninput = () => pull(input.valueAsNumber, true);
input.onchange = writeAddress;

// The arrow keys move the handle wherever the focus is, so nobody has to find it first.
addEventListener('keydown', event => {
  const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
  if (!step || event.target === input || event.altKey || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  input.focus({ preventScroll: true });
  pull(reader.position + step, true);
  writeAddress();
});

find('.continue', HTMLElement).onclick = () => {
  const following = stages[stages.indexOf(reader.stage) + 1];
  if (following) {
    show(following);
    return;
  }
  find('#more', HTMLElement).focus();
  find('#more', HTMLElement).scrollIntoView();
};
find('.strips', HTMLElement).onclick = ({ target }) => {
  if (target instanceof HTMLElement && target.dataset.stage) show(stages[Number(target.dataset.stage)]);
};
document.addEventListener('language', () => draw(true));

const links = chapters.map((chapter, index) => {
  const link = make('button', '', index + 1);
  link.onclick = () => show(stages.find(stage => stage.chapter === chapter) ?? reader.stage);
  return link;
});
if (links.length > 1) find('.chapters', HTMLElement).append(...links);

// A phone also fires this event when it hides its address bar.
let drawnWidth = innerWidth;
addEventListener('resize', () => {
  if (innerWidth !== drawnWidth) draw(true);
  drawnWidth = innerWidth;
});
addEventListener('hashchange', () => {
  readAddress();
  draw(true);
});
// The back button can restore the page without running its script again.
addEventListener('pageshow', drawList);

readAddress();
draw(true);
