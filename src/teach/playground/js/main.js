// Starts the playground. Every click requests the same scenario with one edit, and the player shows the new run.
// The text of the scenario is the only state.
import { find, make } from '../../../report/run-report/script/dom.js';
import { drawChallenge, listenToChallenges } from './challenges.js';
import { current } from './data.js';
import { listenToHomework } from './homework.js';
import { copyLink, openLink } from './link.js';
import { drawResult, drawSchedule } from './result.js';
import { change, edited, editor, listenToTyping, OPENING_MICROS, player, run, setText, stopRun } from './scenario.js';
import { drawSelection } from './selection.js';
import { drawSettings, listenToSettings } from './settings.js';
import { entry, undo } from './undo.js';
import { say } from './words.js';

/** @param {string} name */
const button = name => find(`[name=${name}]`, HTMLButtonElement);

function draw() {
  drawSelection();
  drawChallenge();
  drawResult();
  drawSchedule();
  drawSettings();
  button('seed').textContent = say('seed', current.played.seed);
}

function drawUndo() {
  button('undo').disabled = !entry()?.depth;
}

let restTimer = 0;
let loadedAt = -1;

/** A long run has only the records around one time. This loads others when the slider rests outside of them. */
function loadRecordsInView() {
  clearTimeout(restTimer);
  const { state, at } = player.moment;
  const { from, to, log_end } = player.moment.run;
  const log = state.brokers[state.leader]?.log;
  if (!log || at === loadedAt) return;
  const isOutside = (from > 0 && !log.has(from)) || (to < log_end && log.has(to - 1));
  if (!isOutside) return;
  restTimer = setTimeout(() => {
    const isChanging = document.body.classList.contains('busy') || entry()?.text !== current.text;
    if (isChanging || player.classList.contains('playing')) return;
    loadedAt = at;
    run({ text: current.text, at });
  }, 300);
}

listenToChallenges();
listenToSettings();
listenToTyping();
listenToHomework();
button('seed').onclick = () => change({ set: { key: 'seed', value: current.played.seed + 1 } });
button('share').onclick = copyLink;
button('stop').onclick = stopRun;
button('undo').onclick = undo;
button('save').onclick = async () => {
  await edited();
  const link = make('a');
  link.download = `${editor.dataset.name}.toml`;
  link.href = URL.createObjectURL(new Blob([editor.value], { type: 'application/toml' }));
  link.click();
  URL.revokeObjectURL(link.href);
};
for (const type of ['input', 'text']) editor.addEventListener(type, drawUndo);
addEventListener('popstate', () => {
  const earlier = entry();
  // A link that is pasted into this tab has no entry.
  if (!earlier) {
    openLink();
    return;
  }
  setText(earlier.text);
  run({ text: earlier.text, at: earlier.at });
});
// Each frame draws the controls again, so time must stand still before one of them is used.
for (const type of ['pointerdown', 'keydown']) {
  addEventListener(type, ({ target }) => {
    if (target instanceof Element && target.closest('.map .node, :is(.act, .side) :is(button, select, input, textarea)'))
      player.pause();
  });
}
player.addEventListener('moment', () => {
  draw();
  loadRecordsInView();
});

editor.value = current.text;
const firstLoss = player.moment.run.changes.find(c => c.kind === 'lost' && c.value === player.moment.run.about?.value);
if (/^(#\/)?$/.test(location.hash)) player.go(firstLoss?.at ?? OPENING_MICROS);
draw();
drawUndo();
openLink();
