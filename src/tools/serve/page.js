// The live page of `faultline serve`. It polls page.rs, and sends it the clicks. The browser loads the modules itself.
import { involves, networkOf, processOf, titleOf } from './page-cluster.js';
import { drawMap } from './page-map.js';
import { drawGroups, drawPartitions } from './page-tables.js';
/** @import { Cluster, Target } from './page-cluster.js' */

const POLL_MS = 500;
/** @param {string} selector */
const $ = selector => /** @type {HTMLElement} */ (document.querySelector(selector));

/** @type {Cluster} */
let cluster;
/** @type {Target} */
let selected = ['broker-1'];
let drawnActions = '';

/** @param {Target} target @returns {Record<string, string>} The text of the button for each verb. */
function actions(target) {
  const isHit = involves([...cluster.network.cuts, ...cluster.network.impaired], target);
  if (target.length > 1) return isHit ? { resume: 'Repair it' } : { isolate: 'Cut it', slow: 'Slow it down' };
  const stops = { crash: 'Kill the process', 'power-loss': 'Cut the power' };
  switch (processOf(cluster, target[0])) {
    case 'down':
      return { start: 'Start it again' };
    case 'no power':
      return { start: 'Switch it on again' };
    case 'paused':
      return { resume: 'Let it continue', ...stops };
    case 'stopping':
      return stops;
    case 'running':
      return {
        ...((isHit || networkOf(cluster, target)) && { resume: 'Repair its network' }),
        ...stops,
        stop: 'Shut it down',
        pause: 'Pause it',
        isolate: 'Cut it off',
        slow: 'Slow its network',
      };
  }
}

/** @param {string} verb */
async function send(verb) {
  const body = JSON.stringify({ verb, machines: selected });
  const response = await fetch('click', { method: 'POST', headers: { 'Content-Type': 'application/json' }, body });
  $('.act p').textContent = await response.text();
}

function drawActions() {
  $('.act h2').textContent = titleOf(selected);
  const offered = Object.entries(actions(selected));
  if (offered.join() === drawnActions) return;
  drawnActions = offered.join();
  const hadFocus = $('.act').contains(document.activeElement);
  const buttons = offered.map(([verb, textContent]) => {
    const className = ['start', 'resume'].includes(verb) ? 'end' : '';
    return Object.assign(document.createElement('button'), {
      className,
      textContent,
      value: verb,
      onclick: () => send(verb),
    });
  });
  $('.act div').replaceChildren(...buttons);
  if (hadFocus) buttons[0].focus();
}

function draw() {
  $('#addresses').textContent = cluster.addresses;
  drawMap(cluster, selected, target => {
    selected = target;
    draw();
  });
  /** @param {'acknowledged' | 'lost'} count */
  const total = count => cluster.partitions.reduce((sum, partition) => sum + partition[count], 0);
  $('.headline').textContent = `${total('acknowledged')} acknowledged, ${total('lost') || 'none'} lost`;
  $('.headline').classList.toggle('bad', total('lost') > 0);
  drawPartitions(cluster.partitions);
  drawActions();
}

/** @template Data @param {string} path @param {(data: Data) => void} use */
async function poll(path, use) {
  const data = await fetch(path)
    .then(response => response.json())
    .catch(() => null);
  if (data) use(data);
  else Object.assign($('.headline'), { className: 'headline bad', textContent: 'The server does not respond.' });
  setTimeout(poll, POLL_MS, path, use);
}

poll('cluster', (/** @type {Cluster} */ status) => {
  cluster = status;
  draw();
});
poll('groups', (/** @type {[string, string, number][]} */ commits) => drawGroups(commits, cluster?.partitions ?? []));
