// Filters the list of scenarios in index.html.
import { find, findAll } from '../script/dom.js';

const word = find('#word', HTMLInputElement);
const outcome = find('#outcome', HTMLSelectElement);

function filter() {
  const rows = findAll('tbody tr');
  for (const row of rows) {
    const hasWord = row.textContent.toLowerCase().includes(word.value.toLowerCase());
    const hasOutcome = !outcome.value || outcome.value.split(' ').includes(row.dataset.class ?? '');
    row.hidden = !(hasWord && hasOutcome);
  }
  find('#shown', HTMLElement).textContent = `${rows.filter(row => !row.hidden).length} shown`;
}

word.addEventListener('input', filter);
outcome.addEventListener('input', filter);
filter();
