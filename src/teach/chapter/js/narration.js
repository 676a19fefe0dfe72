// The texts of a chapter: what it is about, the task, and what the run at the handle shows.
import { colourNames } from '../../../report/run-report/player/js/terms.js';
import { localized } from '../../../report/run-report/player/js/words.js';
import { find, findAll, make } from '../../../report/run-report/script/dom.js';
import { chapters, stages, word } from './chapters.js';
import { isSolved, reader } from './reader.js';
/** @import { Texts } from '../../../report/run-report/player/js/data.js' */

/** `**bold**`, `` `code` `` or `[words](kind)`, which have the colour of that kind of thing in the picture. */
const MARKUP = /\*\*(.+?)\*\*|`(.+?)`|\[(.+?)\]\((\w+)\)/g;

/** @param {string} selector @param {Texts | null} texts */
function write(selector, texts) {
  const element = find(selector, HTMLElement);
  const text = texts ? localized(texts) : '';
  // A screen reader reads a text whenever it is set, even if it is the same.
  if (element.dataset.text === text) return;
  element.dataset.text = text;

  element.replaceChildren();
  let end = 0;
  for (const match of text.matchAll(MARKUP)) {
    const [whole, bold, code, words, kind] = match;
    element.append(text.slice(end, match.index), code ? make('code', '', code) : make('b', kind && `is-${kind}`, bold ?? words));
    end = match.index + whole.length;
  }
  element.append(text.slice(end));
  colourNames(element);
}

/**
 * Gives an element the height of its tallest content, so that the handle below it stays in its place during a drag.
 * @template Content
 * @param {HTMLElement} element
 * @param {Content[]} contents
 * @param {(content: Content) => void} draw
 */
export function reserveRoom(element, contents, draw) {
  element.style.minHeight = '';
  const heights = contents.map(content => {
    draw(content);
    return parseFloat(getComputedStyle(element).height);
  });
  if (heights.length) element.style.minHeight = `${Math.max(...heights)}px`;
}

/** @param {string} selector @param {Texts[]} all */
const reserveForTexts = (selector, all) => reserveRoom(find(selector, HTMLElement), all, texts => write(selector, texts));

/** @param {boolean} isNew Whether the strip, the language or the width has changed. */
export function drawNarration(isNew) {
  const { stage, position, hasMoved } = reader;
  if (isNew) {
    reserveForTexts('.narration .task', [stage.task, stage.then]);
    reserveForTexts('.verdict', stage.sentences);
  }

  const number = chapters.indexOf(stage.chapter);
  const solved = isSolved(stage);

  find('.narration h2', HTMLElement).textContent = localized(stage.chapter.title);
  write('.narration .say', stage.say);
  write('.narration .task', solved ? stage.then : stage.task);
  find('.task', HTMLElement).classList.toggle('solved', solved);
  write('.verdict', hasMoved ? stage.sentences[stage.positions[position].sentence] : null);

  const following = stages[stages.indexOf(stage) + 1];
  const button = find('.continue', HTMLButtonElement);
  const next = stage.next ?? following?.name;
  button.textContent = `${following && next ? localized(next) : word('more')} →`;
  button.hidden = !following && !document.getElementById('more');
  button.disabled = !solved;

  findAll('.homework').forEach((homework, i) => {
    homework.hidden = i !== number || !homework.hasChildNodes();
  });
  find('.chapters', HTMLElement).ariaLabel = word('chapters');
  findAll('.chapters button').forEach((link, i) => {
    link.title = word('chapter', i + 1, localized(chapters[i].title));
    link.ariaLabel = link.title;
    link.ariaCurrent = String(i === number);
  });
}
