// Where the reader is, and what the reader has tried. The address has the place: `#4/1/71` is the first strip of
// chapter 4, with the handle at 71. The browser remembers both, so an address without a place continues the last visit.
import { recall, remember } from '../../lesson/js/progress.js';
import { chapters, harmOf, stages } from './chapters.js';
/** @import { Stage } from './chapters.js' */

/** The share of the moments after which a reader believes that none does harm. */
const CONVINCING = 0.8;

export const reader = {
  stage: stages[0],
  position: stages[0].chapter.opens,
  /** Until the first move, the page shows no consequence. */
  hasMoved: false,
};

/** @param {Stage} stage */
const ownStages = ({ chapter }) => stages.filter(stage => stage.chapter === chapter);

/** A strip has this name in the browser's storage, which all pages of chapters share. @param {Stage} stage */
const nameOf = stage => `${stage.chapter.name}/${ownStages(stage).indexOf(stage) + 1}`;

/** The labels of the positions whose bars are drawn. */
const tried = new Map(stages.map(stage => [stage, new Set(recall().tried[nameOf(stage)])]));

/** @param {Stage} stage @param {number} position */
export const hasTried = (stage, position) =>
  stages.indexOf(stage) < stages.indexOf(reader.stage) || tried.get(stage)?.has(stage.chapter.labels[position]) === true;

/** Whether the reader has found the harm of a strip, or has seen enough of one that has none. @param {Stage} stage */
export function isSolved(stage) {
  const { positions, chapter } = stage;
  const seen = positions.filter((_, position) => hasTried(stage, position));
  if (!chapter.is_time) return hasTried(stage, positions.length - 1);
  return positions.some(harmOf) ? seen.some(harmOf) : seen.length >= CONVINCING * positions.length;
}

/** Moves the handle. A drag also tries the positions on its way. @param {number} to @param {boolean} isDragged */
export function moveHandle(to, isDragged) {
  const position = Math.max(0, Math.min(reader.stage.positions.length - 1, to));
  const from = isDragged ? reader.position : position;
  const passed = reader.stage.chapter.labels.slice(Math.min(from, position), Math.max(from, position) + 1);
  for (const label of passed) tried.get(reader.stage)?.add(label);
  Object.assign(reader, { position, hasMoved: true });
}

/** Within a chapter the handle stays, so the reader sees the same fault under the next setting. @param {Stage} stage */
export function open(stage) {
  if (stage.chapter !== reader.stage.chapter) reader.position = stage.chapter.opens;
  Object.assign(reader, { stage, hasMoved: false });
  // The first value of a setting is the problem, which the others are to cure.
  if (!stage.chapter.is_time) moveHandle(reader.position, false);
}

/** The chapter and the strip, as the address has them. */
const placeOf = () => `${chapters.indexOf(reader.stage.chapter) + 1}/${ownStages(reader.stage).indexOf(reader.stage) + 1}`;

function rememberPlace() {
  const strip = nameOf(reader.stage);
  remember({ strip, tried: { ...recall().tried, [strip]: [...(tried.get(reader.stage) ?? [])] } });
}

export function writeAddress() {
  rememberPlace();
  const position = reader.hasMoved ? `/${encodeURI(reader.stage.chapter.labels[reader.position])}` : '';
  try {
    history.replaceState(null, '', `#${placeOf()}${position}`);
  } catch {
    // A page that is embedded in another one has no address, and Safari limits the changes in a second.
  }
}

export function readAddress() {
  const [chapter, strip, label] = location.hash.slice(1).split('/');
  const own = stages.filter(stage => stage.chapter === chapters[parseInt(chapter, 10) - 1]);
  const last = stages.find(stage => nameOf(stage) === recall().strip);
  open(own[parseInt(strip, 10) - 1] ?? own[0] ?? last ?? reader.stage);

  const position = reader.stage.chapter.labels.findIndex(one => encodeURI(one) === label);
  if (position >= 0) moveHandle(position, false);
  rememberPlace();
}
