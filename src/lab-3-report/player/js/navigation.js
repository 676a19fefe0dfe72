// Moves the view: to a frame, a stop, another run or a record.
import { readAddress, writeAddress } from './address.js';
import { data } from './data.js';
import { drawFrame, drawRun, drawState, drawText } from './render.js';
import { correspondingFrame, frameAt, toRuns } from './run.js';
import { root, slider, view } from './view.js';
/** @import { Tab } from './data.js' */
/** @import { Controls } from './view.js' */

/** @type {Controls} */
export const controls = { go, selectTab, selectRecord };

const reducedMotion = matchMedia('(prefers-reduced-motion: reduce)');
/** @type {{ to: number, request: number } | null} */
let animation = null;

function stopAnimation() {
  if (animation) cancelAnimationFrame(animation.request);
  animation = null;
}

/** @param {number} frame */
export function go(frame) {
  stopAnimation();
  view.frame = Math.max(0, Math.min(frame, view.run.times.length - 1));
  drawFrame(controls);
  writeAddress();
  revealText();
}

/** On a small screen, the text of a lesson can be below the edge. */
export function revealText() {
  if (data.lesson) (root.querySelector('.ask') ?? root.querySelector('.say'))?.scrollIntoView({ block: 'nearest' });
}

/** Goes to the next stop. During an animation, it skips to the end of that. */
export function stepForward() {
  const next = view.run.stops.find(stop => stop.frame > view.frame);
  if (animation) go(animation.to);
  else if (next) animateTo(next.frame);
}

export function stepBack() {
  const from = animation?.to ?? view.frame;
  go(view.run.stops.findLast(stop => stop.frame < from)?.frame ?? 0);
}

/** Shows the frames in between, faster if there are many. @param {number} to */
function animateTo(to) {
  const from = view.frame;
  if (reducedMotion.matches || to - from < 2) {
    go(to);
    return;
  }
  // The reader can already read the text of the destination.
  view.frame = to;
  drawText(controls);
  view.frame = from;
  const durationMs = Math.min(3000, 300 + (to - from) * 75);
  const start = performance.now();
  /** @param {number} now */
  const tick = now => {
    const frame = from + Math.floor((Math.max(0, now - start) / durationMs) * (to - from));
    if (frame >= to) {
      go(to);
      return;
    }
    if (frame !== view.frame) {
      view.frame = frame;
      drawState(true);
    }
    animation = { to, request: requestAnimationFrame(tick) };
  };
  animation = { to, request: requestAnimationFrame(tick) };
}

/** @param {number} tab */
export function selectTab(tab) {
  stopAnimation();
  view.frame = correspondingFrame(view.run, view.frame, view.runs[tab]);
  view.tab = tab;
  drawRun(controls);
  writeAddress();
}

/** @param {number | null} value */
export function selectRecord(value) {
  if (value == null && view.record != null) slider.focus({ preventScroll: true });
  view.record = value;
  drawFrame(controls);
}

/** Shows a time. Without one, it shows the position in the address, or else the run's key stop. @param {number} [at] */
export function openAt(at) {
  if (at != null) view.frame = frameAt(view.run, at);
  else if (!readAddress()) view.frame = view.run.stops[view.run.opens].frame;
  drawRun(controls);
}

/** @param {Tab[]} tabs @param {number} [at] */
export function replaceRuns(tabs, at) {
  const { label } = view.run;
  stopAnimation();
  view.runs = toRuns(tabs);
  view.tab = Math.max(
    0,
    view.runs.findIndex(run => run.label === label),
  );
  openAt(at);
  writeAddress();
}
