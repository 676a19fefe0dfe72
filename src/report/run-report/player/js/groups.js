// Draws the views of ../../../../check/timeline/scene/groups.rs: who owns each partition, and how far its group has got there.
import { make } from '../../script/dom.js';
import { valueAt } from './map.js';
import { colourOf } from './terms.js';
import { $, view } from './view.js';
import { t } from './words.js';
/** @import { GroupView, PartitionView } from './data.js' */

const HARMS = { skipped: 'gSkipped', exhausted: 'gExhausted', reprocessed: 'gReprocessed' };
// So many members without a partition fill about two lines. Further ones are only counted.
const IDLE_MAX = 8;

/** @param {number} first @param {number} last */
const offsets = (first, last) => (first === last ? String(first) : `${first}–${last}`);

/** Names the first ranges of offsets. @param {number[][]} ranges */
export const someRanges = ranges => ranges.slice(0, 3).map(([first, last]) => offsets(first, last)).join(', ') + (ranges.length > 3 ? ', …' : '');

export function drawGroups() {
  $('.groups').replaceChildren(...(view.run.groups ?? []).map(drawGroup));
}

/** @param {GroupView} group @param {number} member */
function chip(group, member) {
  const [name] = group.members[member];
  return make('b', `member ${colourOf(name) || `e${member % 6}`}`, name);
}

/** @param {GroupView} group */
function drawGroup(group) {
  const { name, is_shared, partitions, hidden, other_topics } = group;
  const title = make('h3', '', t(is_shared ? 'gShare' : 'gGroup', name));
  if (other_topics) title.append(t('gTopic', view.run.topic, other_topics + 1));
  if (hidden) title.append(` ${t('gPart', partitions.length, partitions.length + hidden)}`);
  const largest = Math.max(1, ...partitions.flatMap(({ end, committed }) => [...end, ...committed].map(([, offset]) => offset)));
  const element = make('section', 'group');
  element.append(title, ...partitions.map(partition => drawPartition(group, partition, largest)), drawIdle(group));
  return element;
}

/** Lists the members that own none of the drawn partitions. @param {GroupView} group */
function drawIdle(group) {
  const owners = new Set(group.partitions.flatMap(partition => valueAt(partition.owners) ?? []));
  const members = group.members.map(([, runs], member) => ({ member, isRunning: valueAt(runs) }));
  const idle = members.filter(({ member, isRunning }) => isRunning != null && !owners.has(member));

  const list = make('p', 'idle');
  for (const { member, isRunning } of idle.slice(0, IDLE_MAX)) {
    const state = isRunning ? (group.hidden || group.other_topics ? 'gElsewhere' : 'gIdle') : 'stopped';
    const item = list.appendChild(make('span', isRunning ? '' : 'warn'));
    item.append(chip(group, member), ` ${t(state)}`);
  }

  const rest = idle.slice(IDLE_MAX);
  const running = rest.filter(({ isRunning }) => isRunning).length;
  const stopped = rest.length - running;
  if (running) list.append(make('span', '', t('gMoreRunning', running)));
  if (stopped) list.append(make('span', 'warn', t('gMoreStopped', stopped)));
  return list;
}

/** @param {GroupView} group @param {PartitionView} partition @param {number} largest The offset at the right edge. */
function drawPartition(group, partition, largest) {
  const [end = 0, position, committed] = [partition.end, partition.position, partition.committed].map(track => valueAt(track));
  const owners = make('div', 'owners');
  const chips = (valueAt(partition.owners) ?? []).map(member => chip(group, member));
  owners.append(make('span', '', partition.name), ...(chips.length ? chips : [make('em', '', t('gNobody'))]));
  const bar = make('div', 'progress');
  bar.ariaHidden = 'true';
  /** @param {string} className @param {number} from @param {number} to */
  const draw = (className, from, to) => {
    const part = bar.appendChild(make('i', className));
    Object.assign(part.style, { left: `${(100 * from) / largest}%`, width: `${(100 * (to - from)) / largest}%` });
  };
  draw('is-written', 0, end);
  draw('is-passed', 0, position ?? 0);
  const numbers = make('p', 'numbers');
  if (position != null) numbers.append(make('span', 'is-passed', t(group.is_shared ? 'gFurthest' : 'gPosition', position)));
  if (committed != null) numbers.append(make('span', 'is-commit', t(group.is_shared ? 'gStart' : 'gCommitted', committed)));
  numbers.append(make('span', 'is-written', t('gEnd', end)));
  for (const [harm, word] of Object.entries(HARMS)) {
    const ends = partition.marks.flatMap(mark => {
      const last = valueAt(mark.last);
      return mark.harm === harm && last != null ? [[mark.first, last]] : [];
    });
    for (const [first, last] of ends) draw(`is-${harm}`, first, last + 1);
    if (ends.length) numbers.append(make('span', `is-${harm}`, t(word, someRanges(ends))));
  }
  if (committed != null) draw('is-commit', committed, committed);
  const row = make('div', 'partition');
  row.append(owners, bar, numbers);
  return row;
}
