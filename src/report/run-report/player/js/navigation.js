// Moves the view: to a frame, a stop, another run or a record.
import { readAddress, writeAddress } from './address.js';
import { data } from './data.js';
import { drawFlights, schedule } from './flights.js';
import { drawFrame, drawPlayButton, drawRun, drawState, drawText } from './render.js';
import { correspondingFrame, frameAt, toRuns } from './run.js';
import { $, root, slider, view } from './view.js';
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
  $('.say').ariaBusy = 'false';
  drawFlights([], 0);
  drawPlayButton(false);
}

export function pause() {
  if (!animation) return;
  stopAnimation();
  drawText(controls);
  writeAddress();
}

/** Plays to the end, from the beginning if the end is shown. While it plays, it pauses. */
export function togglePlaying() {
  const last = view.run.times.length - 1;
  if (root.classList.contains('playing')) return go(view.frame);
  if (view.frame === last) go(0);
  playTo(last, PLAY_MS);
}

/** @param {number} frame */
export const runTo = frame => (reducedMotion.matches || frame <= view.frame ? go(frame) : playTo(frame, STEP_MS / 2));

/** The longest times that a whole run and a single step take. */
const PLAY_MS = 30_000;
const STEP_MS = 7000;
/** The time to read the text of a stop. */
const STOP_MS = 1300;

/** Plays from stop to stop, and rests at each. @param {number} to @param {number} msMax */
function playTo(to, msMax) {
  stopAnimation();
  drawPlayButton(true);
  const msPerFrame = msMax / (to - view.frame);
  /** @param {number} restMs */
  const playOn = restMs => {
    if (view.frame >= to) return go(to);
    const next = Math.min(to, view.run.stops.find(stop => stop.frame > view.frame)?.frame ?? to);
    const draw = () => drawFrame(controls, true);
    travel(next, { restMs, msMax: msPerFrame * (next - view.frame), draw, arrive: () => playOn(STOP_MS) });
  };
  playOn(0);
}

/**
 * Shows the frames up to `to`, with the flights between them.
 * @param {number} to
 * @param {{ restMs: number, msMax: number, draw: () => void, arrive: () => void }} how
 */
function travel(to, { restMs, msMax, draw, arrive }) {
  const { due, flights } = schedule(view.frame, to, msMax);
  let [ms, before] = [-restMs, performance.now()];
  /** @param {number} now */
  const tick = now => {
    // A page in the background gets no ticks, and must not skip what it missed.
    ms += Math.max(0, Math.min(100, now - before));
    before = now;
    const from = view.frame;
    while (view.frame < to && due[view.frame + 1] <= ms) view.frame++;
    if (view.frame !== from) draw();
    if (!reducedMotion.matches) drawFlights(flights, ms);
    if (view.frame >= to) arrive();
    else animation = { to, request: requestAnimationFrame(tick) };
  };
  animation = { to, request: requestAnimationFrame(tick) };
}

/** @param {number} frame */
export function go(frame) {
  stopAnimation();
  view.frame = Math.max(0, Math.min(frame, view.run.times.length - 1));
  drawFrame(controls);
  writeAddress();
  revealText();
}

/** On a small screen, a lesson scrolls to its picture. The text stays at the lower edge. */
export function revealText() {
  if (!data.lesson) return;
  if (innerWidth > 640) {
    (root.querySelector('.ask:has(button)') ?? root.querySelector('.say'))?.scrollIntoView({ block: 'nearest' });
    return;
  }

  // The tabs stay in view if there is room for them. An open question comes before the top of the picture.
  const boxOf = (/** @type {string} */ selector) => $(selector).getBoundingClientRect();
  const room = innerHeight - $('.deck').offsetHeight;
  const bottom = Math.max(...['.board', '.groups', '.tables', '.asked'].map(part => boxOf(part).bottom));
  const top = Math.max(boxOf('.head').top, bottom - room);
  const isAsked = view.run.stops.some(stop => stop.frame === view.frame && stop.ask);
  if (boxOf('.board').top < 0 || bottom > room) scrollBy(0, isAsked ? top : Math.min(top, boxOf('.board').top));
}

/** Goes to the next stop. During an animation, it skips to the end of that. */
export function stepForward() {
  if (root.classList.contains('playing')) pause();
  const next = view.run.stops.find(stop => stop.frame > view.frame);
  if (animation) go(animation.to);
  else if (next) animateTo(next.frame);
}

export function stepBack() {
  if (root.classList.contains('playing')) pause();
  const from = animation?.to ?? view.frame;
  go(view.run.stops.findLast(stop => stop.frame < from)?.frame ?? 0);
}

/** Shows the frames in between, faster if there are many. @param {number} to */
function animateTo(to) {
  if (reducedMotion.matches) {
    go(to);
    return;
  }
  // A caption tells what has happened, so the old one stays until the picture has arrived.
  $('.say').ariaBusy = 'true';
  travel(to, { restMs: 0, msMax: STEP_MS, draw: () => drawState(true), arrive: () => go(to) });
}

/** @param {number} tab */
export function selectTab(tab) {
  stopAnimation();
  view.frame = correspondingFrame(view.run, view.frame, view.runs[tab]);
  view.tab = tab;
  drawRun(controls);
  writeAddress();
}

/** Returns whether the player has a run with this label. @param {string} label */
export function selectVariant(label) {
  const tab = view.runs.findIndex(run => run.label === label);
  if (tab >= 0 && tab !== view.tab) selectTab(tab);
  return tab >= 0;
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
