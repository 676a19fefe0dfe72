// The map of the cluster. It is built once and then only repainted, so a click or the focus is never lost.
import { networkOf, processOf, titleOf } from './page-cluster.js';
/** @import { Cluster, Target } from './page-cluster.js' */

/** @typedef {{ name: string, x: number, y: number }} Machine The position is in percent of the map. */

const map = /** @type {HTMLElement} */ (document.querySelector('.map'));
const lines = /** @type {SVGElement} */ (map.querySelector('svg'));
const CLIENTS = { name: 'clients', x: 50, y: 10 };
/** @type {((cluster: Cluster, selected: Target) => void)[]} */
const painters = [];

/** @param {Cluster} cluster @param {Target} selected @param {(target: Target) => void} select */
export function drawMap(cluster, selected, select) {
  if (!painters.length) {
    build(cluster);
    for (const button of map.querySelectorAll('button'))
      button.onclick = () => select(button.dataset.target?.split(' ') ?? []);
  }
  for (const paint of painters) paint(cluster, selected);
}

/** @param {Cluster} cluster */
function build({ nodes }) {
  /** @param {string} role @param {number} y */
  const row = (role, y) =>
    nodes
      .filter(node => node.name.startsWith(role))
      .map(({ name }, i, all) => ({ name, x: ((i + 0.5) / all.length) * 100, y }));
  const brokers = row('broker', 50);
  map.style.setProperty('--brokers', String(brokers.length));
  brokers.forEach((broker, i) => {
    addConnection(CLIENTS, broker, 0);
    for (const [between, other] of brokers.slice(i + 1).entries())
      addConnection(broker, other, between && 14 + 6 * between);
  });
  const clients = addButton([CLIENTS.name], CLIENTS.x, CLIENTS.y);
  Object.assign(clients, { className: 'machine', textContent: 'Your clients', disabled: true });
  clients.style.opacity = '1';
  for (const machine of [...brokers, ...row('controller', 88)]) addMachine(machine);
}

/** @param {Machine} machine */
function addMachine({ name, x, y }) {
  const button = addButton([name], x, y);
  const note = document.createElement('small');
  button.append(titleOf([name]), note);
  painters.push(cluster => {
    const process = processOf(cluster, name);
    const network = networkOf(cluster, [name]);
    const leads = cluster.partitions.some(({ leader }) => `broker-${leader}` === name);
    button.className = `machine ${process !== 'running' ? 'down' : network ? 'hit' : leads ? 'leads' : ''}`;
    const running = { cut: 'cut off', slow: 'slow', '': leads ? 'leader' : 'running' }[network];
    note.textContent = process === 'running' ? running : process;
  });
}

/** @param {Machine} from @param {Machine} to @param {number} bend How far the line bends downwards. */
function addConnection(from, to, bend) {
  const [x, y] = [(from.x + to.x) / 2, (from.y + to.y) / 2];
  const target = [from.name, to.name];
  const line = lines.appendChild(document.createElementNS(lines.namespaceURI, 'path'));
  line.setAttribute('d', `M${from.x} ${from.y}Q${x} ${y + 2 * bend} ${to.x} ${to.y}`);
  const button = addButton(target, x, y + bend);
  painters.push(cluster => {
    const network = networkOf(cluster, target);
    line.setAttribute('class', network);
    button.className = `link ${network}`;
    button.textContent = { cut: '✂', slow: '…', '': '↔' }[network];
    button.setAttribute('aria-label', `${titleOf(target)} ${network}`);
  });
}

/** @param {Target} target @param {number} x @param {number} y */
function addButton(target, x, y) {
  const button = map.appendChild(document.createElement('button'));
  button.dataset.target = target.join(' ');
  Object.assign(button.style, { left: `${x}%`, top: `${y}%` });
  painters.push((_, selected) => button.setAttribute('aria-pressed', String(target.join() === selected.join())));
  return button;
}
