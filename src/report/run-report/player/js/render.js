// Draws the player for the current view, by calling the panels.
import { find, findAll, make } from '../../script/dom.js';
import { buildBoard, drawBoard, scrollBoard } from './board.js';
import { data } from './data.js';
import { drawLife } from './diagrams.js';
import { drawGroups } from './groups.js';
import { drawLegend } from './legend.js';
import { buildMap, drawMap } from './map.js';
import { drawOverview, moveCursor } from './overview.js';
import { drawQuestion } from './questions.js';
import { stopAt } from './run.js';
import { caption } from './sentences.js';
import { stateAt } from './state.js';
import { drawTables } from './tables.js';
import { colourNames, drawGlossary, markTerms } from './terms.js';
import { $, nameOf, root, slider, view } from './view.js';
import { language, languages, localized, recordName, seconds, t } from './words.js';
/** @import { Controls } from './view.js' */

const englishTitle = document.title;
/** @type {string | undefined} */
let drawnLabel;

/** Draws everything, after the run or the language changed. @param {Controls} controls */
export function drawRun(controls) {
  drawLanguageButton();
  drawTabs(controls);
  $('.faults').hidden = !view.run.faults.length;
  drawTrack();
  buildMap();
  buildBoard();
  drawOverview(controls);
  drawGlossary();
  drawFrame(controls);

  if (drawnLabel === view.run.label) return;
  drawnLabel = view.run.label;
  root.dispatchEvent(new Event('variant', { bubbles: true }));
}

/** @param {boolean} isPlaying */
export function drawPlayButton(isPlaying) {
  root.classList.toggle('playing', isPlaying);
  // A screen reader could not keep up with the captions.
  $('.say').ariaLive = isPlaying ? 'off' : 'polite';
  $('.play').textContent = t(isPlaying ? 'pause' : 'play');
  // A lesson asks before it shows what happens, so it goes step by step.
  $('.play').hidden = data.lesson != null;
}

/** @param {Controls} controls */
export function drawFrame(controls, isAnimated = false) {
  drawState(isAnimated);
  scrollBoard();
  drawLegend();
  drawText(controls);
}

/** Draws the parts that an animation changes. @param {boolean} isAnimated */
export function drawState(isAnimated) {
  const { run, tab, frame } = view;
  const state = stateAt(run, frame);
  // The rows decide where the machines of a lesson are, so they come before its wires.
  drawBoard(state, isAnimated);
  drawMap(state);
  drawGroups();
  drawTables(state);
  $('.faults').replaceChildren(
    ...[...state.faults.keys()].map(fault => make('span', '', localized(run.faults[fault]))),
  );
  slider.valueAsNumber = frame;
  moveCursor();
  root.moment = { run, tab, state, at: run.times[frame], next: run.times[frame + 1] ?? Infinity };
  root.dispatchEvent(new Event('moment'));
}

/** Draws everything that is said about the frame. @param {Controls} controls */
export function drawText(controls) {
  const { run, frame } = view;
  const stop = stopAt(run, frame);
  const parts = [seconds(run.times[frame])];
  if (stop >= 0) parts.push(t('step', stop + 1, run.stops.length));
  if (run.about && run.stops[0].say) parts.push(`${localized(run.about.title)}: ${t('one', recordName(run.about.value))}`);
  slider.setAttribute('aria-valuetext', parts.join(' · '));
  $('.when').textContent = parts.join(' · ');
  drawCaption();
  drawQuestion(controls);
  find('.back', HTMLButtonElement, root).disabled = frame === 0;
  find('.next', HTMLButtonElement, root).disabled = frame >= run.stops[run.stops.length - 1].frame;
  drawLife(controls);
}

let drawnCaption = '';

function drawCaption() {
  const { run, frame } = view;
  const text = caption(run, frame);
  // A screen reader reads the text whenever it is set, even if it is the same.
  if (drawnCaption === language() + frame + text) return;
  drawnCaption = language() + frame + text;
  $('.text').textContent = text;
  if (data.lesson) colourNames($('.text'));
  // A lesson marks a term only once.
  const earlier = data.lesson ? run.stops.filter(stop => stop.frame < frame) : [];
  markTerms(
    $('.text'),
    earlier.flatMap(({ say }) => (say ? localized(say) : [])),
  );
}

function drawTrack() {
  const { times, stops, opens } = view.run;
  $('.back').replaceChildren('←', make('span', '', ` ${t('back')}`));
  $('.next').replaceChildren(make('span', '', `${t('next')} `), '→');
  $('.back').ariaLabel = t('back');
  $('.next').ariaLabel = t('next');
  drawPlayButton(false);
  slider.setAttribute('aria-label', t('moment'));
  slider.max = String(times.length - 1);
  for (const mark of findAll('.track i', root)) mark.remove();
  stops.forEach((stop, i) => {
    const mark = $('.track').appendChild(make('i', i === opens && stop.say && !data.lesson ? 'key' : ''));
    mark.style.setProperty('--at', String(stop.frame / (times.length - 1 || 1)));
  });
}

/** @param {Controls} controls */
function drawTabs(controls) {
  const buttons = view.runs.map((run, i) => {
    const button = make('button');
    // On a narrow screen, a long setting breaks after a dot, and not within a word.
    for (const part of nameOf(run).split(/(?<=[a-z]\.)/)) {
      if (button.hasChildNodes()) button.append(make('wbr'));
      button.append(part);
    }
    // A browser would speak each possible break as a blank.
    button.setAttribute('aria-label', nameOf(run));
    button.setAttribute('role', 'tab');
    button.setAttribute('aria-selected', String(i === view.tab));
    button.tabIndex = i === view.tab ? 0 : -1;
    button.onclick = () => controls.selectTab(i);
    return button;
  });
  const isChosenByPage = root.closest('[data-chooses-variant]') != null;
  $('.tabs').hidden = isChosenByPage || (data.lesson != null && buttons.length < 2);
  $('.tabs').setAttribute('aria-label', t('tabs'));
  $('.tabs').replaceChildren(...buttons);
  $('.stage').setAttribute('aria-label', nameOf(view.run));
}

function drawLanguageButton() {
  const title = document.querySelector(`h1 [lang=${language()}]`);
  const isHeadingTheTitle = data.lesson != null || language() !== 'en';
  document.title = title && isHeadingTheTitle ? `${title.textContent} · Faultline` : englishTitle;
  const other = languages[(languages.indexOf(language()) + 1) % languages.length];
  const button = $('.language');
  button.hidden = languages.length < 2;
  button.lang = other;
  button.textContent = other === 'zh' ? '中文' : 'English';
}
