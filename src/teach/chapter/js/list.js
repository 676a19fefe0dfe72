// The list of further lessons. It marks those that are done, and a link leads to the step of the last visit.
import { recall } from '../../lesson/js/progress.js';

export function drawList() {
  const { lessons } = recall();
  for (const link of document.querySelectorAll('.lessons a')) {
    if (!(link instanceof HTMLAnchorElement)) continue;
    const visit = lessons[link.dataset.lesson ?? ''];
    link.className = visit ? (visit.isDone ? 'done' : 'begun') : '';
    link.hash = visit && !visit.isDone ? visit.at : '';
  }
}
