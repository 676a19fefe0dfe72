// The tables of partitions and of groups.
/** @import { Partition } from './page-cluster.js' */

/** @param {string | number} text */
const cell = (text, isBad = false) =>
  Object.assign(document.createElement('td'), { className: isBad ? 'bad' : '', textContent: String(text) });

/** @param {string} id @param {HTMLElement[][]} rows @param {string} whenEmpty */
function fill(id, rows, whenEmpty) {
  const body = /** @type {HTMLTableSectionElement} */ (document.getElementById(id));
  body.replaceChildren();
  const names = body.closest('table')?.rows[0].cells;
  for (const row of rows) {
    body.insertRow().append(...row);
    // A narrow screen shows the name of the column in each cell.
    for (const [i, each] of row.entries()) each.dataset.name = names?.[i].textContent ?? '';
  }
  if (!rows.length) body.insertRow().append(Object.assign(cell(whenEmpty), { colSpan: 9 }));
}

/** @param {Partition[]} partitions */
export function drawPartitions(partitions) {
  /** @param {number[]} ids */
  const list = ids => ids.join(', ') || '–';
  const rows = partitions.map(
    ({ name, leader, leader_epoch, replicas, isr, elr, high_watermark, acknowledged, lost }) => [
      cell(name),
      cell(leader ?? 'none', leader == null),
      cell(leader_epoch),
      cell(list(replicas)),
      cell(list(isr), isr.length < replicas.length),
      cell(list(elr)),
      cell(high_watermark),
      cell(acknowledged),
      cell(lost, lost > 0),
    ],
  );
  fill('partitions', rows, 'There is no topic yet.');
}

/** @param {[group: string, partition: string, offset: number][]} commits @param {Partition[]} partitions */
export function drawGroups(commits, partitions) {
  const rows = commits.map(([group, partition, offset]) => {
    const end = partitions.find(({ name }) => name === partition)?.high_watermark ?? 0;
    return [cell(group), cell(partition), cell(offset), cell(Math.max(0, end - offset))];
  });
  fill('groups', rows, 'No group has committed an offset.');
}
