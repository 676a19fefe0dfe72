// Filters the list of scenarios in index.html.
import { find, findAll } from '../script/dom.js';

const word = find('#word', HTMLInputElement);
const outcome = find('#outcome', HTMLSelectElement);

function filter() {
  const rows = findAll('details li');
  // A name joins its words with hyphens, and a setting with dots.
  const words = word.value.toLowerCase().split(/[\s._-]+/);
  for (const row of rows) {
    const text = row.textContent.toLowerCase();
    const hasWords = words.every(one => text.includes(one));
    const hasOutcome = !outcome.value || outcome.value.split(' ').includes(row.dataset.class ?? '');
    row.hidden = !(hasWords && hasOutcome);
  }
  for (const folder of findAll('details')) {
    folder.hidden = !folder.querySelector('li:not([hidden])');
    if (word.value || outcome.value) folder.setAttribute('open', '');
  }
  for (const part of findAll('.part')) part.hidden = !part.querySelector('details:not([hidden])');
  find('#shown', HTMLElement).textContent = `${rows.filter(row => !row.hidden).length} of ${rows.length}`;
}

word.addEventListener('input', filter);
outcome.addEventListener('input', filter);
// After the back button, the browser fills in the fields again, and fires no `input`.
addEventListener('pageshow', () => setTimeout(filter));
filter();
