// Starts the player, which plays the scenes of ../scene.rs. It fetches nothing, and stores nothing except the address.
import { linkTimes, readAddress } from './address.js';
import { fadeEdge, fitCells } from './board.js';
import { drawLifeLines } from './diagrams.js';
import { listenToInput } from './input.js';
import { drawWires } from './map.js';
import { controls, go, openAt, pause, replaceRuns, revealText, runTo, selectVariant } from './navigation.js';
import { moveCursor } from './overview.js';
import { drawRun } from './render.js';
import { frameAt } from './run.js';
import { $, root, view } from './view.js';

root.go = at => go(frameAt(view.run, at));
root.load = replaceRuns;
root.playTo = at => runTo(frameAt(view.run, at));
root.pause = pause;
root.select = selectVariant;

listenToInput();
$('.overview').ontoggle = moveCursor;
new ResizeObserver(drawWires).observe($('.map'));
$('.board').addEventListener('scroll', fadeEdge);
new ResizeObserver(() => {
  fitCells();
  fadeEdge();
  moveCursor();
  drawLifeLines();
}).observe($('.board'));
addEventListener('hashchange', () => {
  if (!readAddress()) return;
  pause();
  drawRun(controls);
  root.dispatchEvent(new Event('address'));
  root.scrollIntoView({ block: 'nearest' });
  revealText();
});
document.addEventListener('language', () => {
  pause();
  drawRun(controls);
});
addEventListener('DOMContentLoaded', () => {
  linkTimes();
  revealText();
});

openAt();
