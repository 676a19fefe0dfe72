// Draws the map of ../map: the machines and their connections. The board draws their records, except on a mirror's target.
import { find, findAll, make } from '../../script/dom.js';
import { data } from './data.js';
import { colourOf, isTaught } from './terms.js';
import { $, svg, view } from './view.js';
import { arrowheadOf, curve, middleOf, pathOf } from './wires.js';
import { localized, recordName, t } from './words.js';
/** @import { MapNode, Track } from './data.js' */
/** @import { State } from './state.js' */

const map = $('.map');
const wires = make('div', 'wires');
/** @type {{ box: HTMLElement, slots: HTMLElement[] }[]} */
let drawn = [];

/** The elements of a node. @param {number} index */
export const drawnNode = index => drawn[index];

/** The box of a machine. @param {string} name */
export const nodeNamed = name => drawn[view.run.map.nodes.findIndex(node => node.name === name)].box;

/** @template T @param {Track<T>} track */
export const valueAt = (track, at = view.run.times[view.frame]) => track.findLast(([since]) => since <= at)?.[1];

/** @param {number} value */
export const chipName = value => (value < 0 ? '·' : recordName(value));

/** The word for each look of a record. */
const LOOKS = { sent: 'lWait', acked: 'lAck', failed: 'lFailed', held: '', gone: 'lGhost', lost: 'lLost', read: '', again: 'lAgain' };

export function buildMap() {
  const { nodes } = view.run.map;
  drawn = nodes.map(buildNode);
  /** @param {string} className @param {string[]} kinds @param {string} [title] */
  const group = (className, kinds, title) => {
    const element = make('div', className);
    const boxes = kinds.flatMap(kind => drawn.filter((_, i) => nodes[i].kind === kind)).map(({ box }) => box);
    element.append(...(title ? [make('strong', '', title)] : []), ...boxes);
    return boxes.length ? [element] : [];
  };
  const sites = make('div', 'sites');
  const target = group('place', ['mirror', 'target'], t('target'));
  sites.append(...group('place', ['controller', 'broker'], target.length ? t('source') : 'Kafka'), ...target);
  map.replaceChildren(...group('clients', ['producer']), sites, ...group('clients', ['consumer']), wires);
  const letters = nodes.flatMap(node => node.slots.flat().map(([, [value]]) => chipName(value).length));
  map.style.setProperty('--letters', String(Math.max(1, ...letters)));
  map.classList.toggle('crowded', nodes.some(node => node.slots.length > 14));
  map.ariaLabel = t('map');
  wires.ariaHidden = 'true';
}

/** @param {MapNode} node */
function buildNode({ kind, name, zone, slots: tracks }) {
  const box = make('div', `node is-${kind}`);
  box.dataset.machine = name;
  box.role = data.lesson ? 'rowgroup' : 'img';
  const tag = zone ? [make('span', 'zone', t('zone', zone))] : [];
  box.appendChild(make('div', 'name')).append(make('b'), ...tag, make('small'), make('span', 'timer'));
  const slots = kind === 'target' ? tracks.map(() => make('i')) : [];
  if (slots.length) box.appendChild(make('div', 'slots')).append(...slots);
  return { box, slots };
}

/** @param {State} state */
export function drawMap(state) {
  view.run.map.nodes.forEach((node, i) => {
    const { box, slots } = drawn[i];
    const [title, note] = [titleOf(node), noteOf(node, state)];
    box.dataset.health = valueAt(node.health);
    box.dataset.role = valueAt(node.role) ?? '';
    box.classList.toggle('assigned', assignmentOf(node) != null);
    box.classList.toggle('waits', note === t('gIdle'));
    box.hidden = !isNeeded(node);
    Object.assign(find('b', HTMLElement, box), { textContent: title, className: data.lesson ? colourOf(node.name) : '' });
    find('small', HTMLElement, box).textContent = note;
    drawTimer(find('.timer', HTMLElement, box), node);
    slots.forEach((chip, slot) => {
      const [value, look] = valueAt(node.slots[slot]) ?? [];
      const textContent = value == null ? '' : chipName(value);
      const title = look && LOOKS[look] ? `${textContent}: ${t(LOOKS[look])}` : textContent;
      Object.assign(chip, { className: look ? `chip is-${look}` : '', textContent, title });
    });
    box.ariaLabel = [title, node.zone && t('zone', node.zone), note, ...findAll('.chip', box).map(chip => chip.title)].filter(Boolean).join(', ');
  });
  drawWires();
}

/** @param {MapNode} node */
const numberOf = ({ name }) => name.match(/\d+$/)?.[0] ?? '';

/** Whether the step that is shown, or the next one, needs a machine. @param {MapNode} node */
function isNeeded(node) {
  if (node.kind === 'controller') return isTaught('controller');
  const { stops } = view.run;
  const { rows } = stops.find(stop => stop.frame >= view.frame) ?? stops[stops.length - 1];
  const isFollower = ['follower', 'behind'].includes(valueAt(node.role) ?? '');
  const row = { producer: 'producers', broker: isFollower ? 'followers' : 'leader', consumer: 'consumers', mirror: '', target: '' }[node.kind];
  return !rows || !row || rows.includes(row);
}

/** A shorter lag is the usual time of a fetch. */
const LAG_SHOWN = 0.05;

/** For how long a follower in the ISR has lacked a record of its leader, if a lesson shows that. @param {MapNode} node */
function lagOf(node) {
  const since = valueAt(node.lacks_since);
  return data.lesson && isTaught('isr') && since != null ? view.run.times[view.frame] - since : 0;
}

/** The leader checks its followers only now and then, so one can stay in the ISR beyond the limit. @param {MapNode} node */
const isOverdue = node => lagOf(node) > view.run.map.lag_max;

/** @param {HTMLElement} timer @param {MapNode} node */
function drawTimer(timer, node) {
  const [lag, limit] = [lagOf(node), view.run.map.lag_max];
  timer.textContent = '';
  if (lag < LAG_SHOWN * limit) return;

  timer.style.setProperty('--part', String(Math.min(1, lag / limit)));
  timer.textContent = t(isOverdue(node) ? 'overdue' : 'lag', (lag / 1e6).toFixed(limit < 1e7 ? 1 : 0), limit / 1e6);
}

/** @param {MapNode} node */
export function titleOf(node) {
  const { kind, name } = node;
  if (kind === 'broker') return t('broker', numberOf(node));
  // The texts of lessons and the views of groups call a consumer by the name of its machine.
  if (data.lesson && kind === 'consumer') return name;
  if (name !== kind && name !== `${kind}-${numberOf(node)}`) return name;

  const title = t(kind === 'producer' && isShop() ? 'shop' : kind);
  return view.run.map.nodes.some(other => other !== node && other.kind === kind) ? `${title} ${numberOf(node)}` : title;
}

const isShop = () => data.lesson != null && view.run.stops.some(({ say }) => /\bshop\b/i.test(say?.en ?? ''));

/** @param {MapNode} node @param {State} state */
function noteOf(node, state) {
  const [health, role] = [valueAt(node.health), valueAt(node.role)];
  const id = node.kind === 'broker' && data.lesson ? Number(numberOf(node)) : null;
  if (health && health !== 'running') {
    const isCounted = id != null && role === 'follower' && isTaught('isr');
    return isCounted ? `${t(health)} · ${t('still')}` : t(health);
  }
  if (id != null && role === 'behind' && state.elr.includes(id) && isTaught('elr')) return t('elr');
  if (role === 'leader') return `★ ${t(role)}${data.lesson && isTaught('epoch') ? ` · ${t('epoch', state.epoch)}` : ''}`;
  if (role === 'active') return `★ ${t(role)}`;
  if (role === 'follower' && isTaught('isr')) return isOverdue(node) ? t('still') : `${t(role)} · ${t('insync')}`;
  if (role) return t(role === 'behind' && !isTaught('isr') ? 'follower' : role);
  if (node.kind === 'broker') return node.note ? t('partition', node.note) : '';
  if (node.kind === 'producer' && isShop()) return isTaught('producer') ? t('producer').toLowerCase() : '';
  const affiliation = view.run.affiliations[node.name];
  return assignmentOf(node) ?? node.note ?? (affiliation ? localized(affiliation) : '');
}

/** In a lesson about one group, a member has its partitions in place of the group's name. @param {MapNode} node */
function assignmentOf({ name }) {
  const { groups } = view.run;
  if (!data.lesson || groups?.length !== 1 || groups[0].hidden || groups[0].other_topics) return undefined;
  const { members, partitions } = groups[0];
  const member = members.findIndex(([machine]) => machine === name);
  if (member < 0) return undefined;
  if (!valueAt(members[member][1])) return '';

  const owned = partitions.filter(({ owners }) => valueAt(owners)?.includes(member));
  return owned.map(partition => partition.name).join(', ') || t('gIdle');
}

export function drawWires() {
  const picture = svg('svg', {});
  const labels = view.run.map.wires.flatMap(({ ends, state }) => {
    const link = valueAt(state) ?? 'unused';
    const [one, other] = ends.map(node => drawn[node].box);
    if (link === 'unused' || one.hidden || other.hidden || other.matches('.waits')) return [];
    // The nodes are in the order in which records flow. Among brokers, the arrow is the follower's fetch request.
    const isFetch = [one, other].every(box => box.matches('.is-broker'));
    const points = isFetch && one.matches('[data-role=leader], [data-role=believes]') ? curve(other, one) : curve(one, other);
    const wire = picture.appendChild(svg('g', { class: `wire is-${link}` }));
    wire.append(svg('path', { d: `M${pathOf(points)}` }), svg('path', { d: arrowheadOf(points) }));
    if (link === 'open' && !isFetch) return [];
    const label = make('span', `is-${link}`, t(link === 'open' ? 'fetch' : link));
    const [x, y] = middleOf(points);
    Object.assign(label.style, { left: `min(${x}px, 100% - 1.6em)`, top: `${y}px` });
    return label;
  });
  wires.replaceChildren(picture, ...labels);
}
