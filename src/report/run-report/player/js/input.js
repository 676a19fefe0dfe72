// Handles the keyboard and the mouse.
import { focusNeighbour } from './board.js';
import { go, selectRecord, selectTab, stepBack, stepForward, togglePlaying } from './navigation.js';
import { hideTooltip, showTooltip } from './terms.js';
import { $, root, slider, view } from './view.js';

/** @type {Record<string, { x: number, y: number } | undefined>} */
const ARROWS = {
  ArrowLeft: { x: -1, y: 0 },
  ArrowRight: { x: 1, y: 0 },
  ArrowUp: { x: 0, y: -1 },
  ArrowDown: { x: 0, y: 1 },
};

export function listenToInput() {
  document.addEventListener('keydown', event => {
    if (event.key === 'Escape') {
      if (!hideTooltip() && view.record != null) selectRecord(null);
    } else if (!event.ctrlKey && !event.metaKey && !event.altKey && handleKey(event)) {
      event.preventDefault();
    }
  });
  root.addEventListener('mouseover', event => {
    const mark = closest(event, '[data-term]');
    if (mark) showTooltip(mark);
    else if (!closest(event, '.tip')) hideTooltip();
  });
  root.addEventListener('focusin', event => {
    const mark = closest(event, '[data-term]');
    if (mark) showTooltip(mark);
    else hideTooltip();
  });
  root.addEventListener('click', event => {
    const cell = closest(event, '.board .c');
    const mark = closest(event, '[data-term]');
    if (cell) selectCell(cell);
    else if (mark) showTooltip(mark);
  });
  $('.play').onclick = togglePlaying;
  $('.back').onclick = stepBack;
  $('.next').onclick = stepForward;
  slider.addEventListener('input', () => go(slider.valueAsNumber));
}

/** @param {Event} event @param {string} selector */
const closest = ({ target }, selector) => (target instanceof Element ? target.closest(selector) : null);

/** Returns whether the key was meant for the player. @param {KeyboardEvent} event */
function handleKey(event) {
  const arrow = ARROWS[event.key];
  const cell = closest(event, '.player .board .c');
  if (cell && (event.key === 'Enter' || event.key === ' ')) selectCell(cell);
  else if (!arrow) return false;
  else if (cell) focusNeighbour(cell, arrow);
  else if (closest(event, '.player [role=tab]')) {
    selectTab((view.tab + arrow.x + arrow.y + view.runs.length) % view.runs.length);
    $('[role=tab][aria-selected=true]').focus();
  } else if (event.target === slider || (arrow.x && !closest(event, 'input, textarea, select') && isOnScreen())) {
    const direction = arrow.x - arrow.y;
    if (event.shiftKey) go(view.frame + direction);
    else if (direction > 0) stepForward();
    else stepBack();
  } else return false;
  return true;
}

function isOnScreen() {
  const { top, bottom } = root.getBoundingClientRect();
  return bottom > 0 && top < innerHeight;
}

/** @param {Element} cell */
function selectCell(cell) {
  const value = Number(cell.getAttribute('data-value'));
  if (value < 0) return;
  selectRecord(value);
  $('.life .close').focus({ preventScroll: true });
}
