// Changes the text of the scenario, runs it, and hands the result to the player.
import { find } from '../../../report/run-report/script/dom.js';
import { consequenceTime, QUIET_MICROS } from './consequence.js';
import { current } from './data.js';
import { moduleSimulator } from './module.js';
import { pack } from './packing.js';
import { serverSimulator } from './server.js';
import { amend, entry, record } from './undo.js';
import { say } from './words.js';
/** @import { Player } from '../../../report/run-report/player/js/view.js' */
/** @import { Edit, PlayRequest, PlayResponse } from './data.js' */

export const player = /** @type {HTMLElement & Player} */ (find('.player', HTMLElement));
/** It fires `text` when it has a new text, or when the typing pauses. */
export const editor = find('#scenario', HTMLTextAreaElement);

/** At the very start of a run there is nothing to break yet. */
export const OPENING_MICROS = 2e6;
const TYPING_PAUSE_MS = 400;

export const newSimulator = () => (editor.dataset.module ? moduleSimulator(editor.dataset.module) : serverSimulator());
const simulator = newSimulator();
// A response counts only if no request was made or stopped after its own.
let latestRequest = 0;

let edits = Promise.resolve();
/** The edits that are not in the text yet, as JSON. @type {Set<string>} */
const pendingEdits = new Set();
/** What is typed in one go is undone in one step. */
let isTyping = false;
let typingTimer = 0;

/** Resolves when the text has the edits of all clicks so far. */
export const edited = () => edits;

/**
 * Applies an edit, after the earlier ones. A double click is one edit.
 * @param {Edit} edit
 * @param {number} at The time to show afterwards.
 */
export function change(edit, at = player.moment.at) {
  const key = JSON.stringify(edit);
  if (pendingEdits.has(key)) return;
  pendingEdits.add(key);
  // The edit replaces the text, and so would drop what is typed meanwhile.
  editor.readOnly = true;
  edits = edits
    .then(() => run({ text: editor.value, edit, at }, 'notApplied'))
    .catch(reportError)
    .finally(() => {
      pendingEdits.delete(key);
      editor.readOnly = pendingEdits.size > 0;
    });
}

/** Replaces the whole scenario, which can be undone too. @param {string} text @param {number} at */
export function replace(text, at = player.moment.at) {
  enter(text);
  run({ text, at }, 'notApplied');
}

/** @param {string} text */
export const begin = text => replace(text, OPENING_MICROS);

export function listenToTyping() {
  editor.addEventListener('input', () => {
    if (!isTyping) record(editor.value, player.moment.at);
    isTyping = true;
    clearTimeout(typingTimer);
    typingTimer = setTimeout(() => {
      amend({ text: editor.value });
      editor.dispatchEvent(new Event('text'));
      run({ text: editor.value, at: player.moment.at });
    }, TYPING_PAUSE_MS);
  });
  editor.addEventListener('blur', () => {
    if (isTyping) amend({ text: editor.value });
    isTyping = false;
  });
}

/**
 * @param {PlayRequest} request
 * @param {string} [excuse] The key of the notice for mistakes. Someone who types already sees them below the editor.
 */
export async function run(request, excuse) {
  const number = ++latestRequest;
  clearTimeout(typingTimer);
  simulator.stop();
  player.pause();
  document.body.classList.add('busy');

  /** @type {PlayResponse | Error} */
  const response = await simulator.respond(request).catch(error => error);
  const address = response instanceof Error ? '' : await addressOf(response.text);
  if (number !== latestRequest) return;
  if (response instanceof Error) {
    fail(response.message, response.message);
    return;
  }

  const { text, played, mistakes } = response;
  if (request.edit) enter(text);
  if (!played) {
    fail(mistakes?.text.trim() ?? '', excuse ? say(excuse) : '');
    return;
  }

  finish('', '');
  find('.shared', HTMLElement).textContent = '';
  Object.assign(current, { text, played });
  player.address = address;
  player.load(played.tabs, request.at);
  playConsequence(request);
}

/** @param {PlayRequest} request */
function playConsequence({ edit, at }) {
  if (at == null || !edit || !('fault' in edit || 'end' in edit)) return;
  // The first consequence of a delay is the backlog, long before a role changes.
  const isDelay = 'fault' in edit && edit.fault.do === 'delay';
  player.playTo(isDelay ? at + QUIET_MICROS : consequenceTime(player.moment.run, at));
}

/** The end of the address: the scenario, and the teacher's file if there is one. @param {string} text */
export async function addressOf(text) {
  const homework = entry()?.homework;
  return `/${await pack(text)}${homework ? `/${await pack(homework)}` : ''}`;
}

export function stopRun() {
  latestRequest++;
  simulator.stop();
  fail(say('stopped'), '');
}

/** Says something above the cluster. @param {string} text It is empty to say nothing. */
export function notify(text) {
  const notice = find('.notice', HTMLElement);
  Object.assign(notice, { hidden: !text, textContent: text });
  if (text && document.activeElement !== editor) notice.scrollIntoView({ block: 'nearest' });
}

/** @param {string} error @param {string} notice */
function fail(error, notice) {
  // This draws the controls again, because a menu must not keep a value that the run does not have.
  player.go(player.moment.at);
  find('.source', HTMLDetailsElement).open = true;
  finish(error, notice);
}

/** @param {string} error It is empty after a success. @param {string} notice */
function finish(error, notice) {
  document.body.classList.remove('busy');
  Object.assign(find('.mistakes', HTMLElement), { hidden: !error, textContent: error });
  editor.setAttribute('aria-invalid', String(Boolean(error)));
  notify(notice);
}

/** Puts a text into the editor and the history. @param {string} text */
function enter(text) {
  if (text !== entry()?.text) record(text, player.moment.at);
  setText(text);
}

/** Fills the editor, and scrolls to the last fault, which is the newest. @param {string} text */
export function setText(text) {
  isTyping = false;
  editor.value = text;
  editor.dispatchEvent(new Event('text'));

  const last = text.lastIndexOf('[[fault]]');
  if (last < 0) return;
  editor.scrollTop = (editor.scrollHeight * text.slice(0, last).split('\n').length) / text.split('\n').length - 80;
}

/** The time of a click: the roundest one after the frame that is shown and before the next. */
export function clickTime() {
  const { at, next } = player.moment;
  return [1000, 100, 10].map(unit => (Math.floor(at / unit) + 1) * unit).find(time => time < next) ?? at + 1;
}
