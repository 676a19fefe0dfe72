// The list of lessons: its language, the lessons that are done, and the link that continues the course.
import { find } from '../../../report/script/dom.js';
import { recall, remember } from './progress.js';

const links = [...find('.lessons', HTMLElement).querySelectorAll('a')];
/** @param {HTMLElement} link */
const nameOf = link => link.dataset.lesson ?? '';

function draw() {
  const { last, lessons, language: chosen } = recall();
  const language = (location.hash.split('/')[2] ?? chosen ?? navigator.language).startsWith('zh') ? 'zh' : 'en';
  document.documentElement.lang = language;
  document.title = `${find(`h1 [lang=${language}]`, HTMLElement).textContent} · Faultline`;
  for (const link of links) {
    const visit = lessons[nameOf(link)];
    link.className = visit ? (visit.isDone ? 'done' : 'begun') : '';
    link.hash = `${visit && !visit.isDone ? visit.at : '/'}/${language}`;
  }
  const from = Math.max(0, links.map(nameOf).indexOf(last ?? ''));
  const next = [...links.slice(from), ...links].find(link => link.className !== 'done') ?? links[0];
  const button = find('.continue', HTMLAnchorElement);
  button.href = next.href;
  button.classList.toggle('begun', last != null);
  find('.title', HTMLElement, button).textContent = find(`[lang=${language}]`, HTMLElement, next).textContent;
}

find('.language', HTMLElement).onclick = () => {
  const language = document.documentElement.lang === 'zh' ? 'en' : 'zh';
  remember({ language });
  history.replaceState(null, '', `#//${language}`);
  draw();
};
// The back button can restore the page without running its script again.
addEventListener('pageshow', draw);
draw();
