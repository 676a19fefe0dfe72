// The faults that hit a machine or a connection, and the buttons that start and end them.
import { find, make } from '../../../lab-3-report/script/dom.js';
import { current } from './data.js';
import { change, clickTime, player } from './scenario.js';
/** @import { Fault, FaultKeys } from './data.js' */

/** @typedef {[string] | [string, string]} Target A machine or both ends of a connection, in the syntax of scenarios. */

/** @param {string} machine */
export const machineName = machine =>
  machine === 'controller'
    ? 'Controller'
    : machine.replace(/^broker\((\d+)\)$/, 'Broker $1').replace(/^client\((.*)\)$/, '$1');

/** The faults that hit the target at the time that is shown. @param {Target} target */
export function activeFaults(target) {
  const { run, state, at } = player.moment;
  return [...state.faults].flatMap(([index, brokers]) => {
    const fault = current.played.faults[index];
    const start = run.changes.findLast(c => c.kind === 'fault' && c.fault === index && c.at <= at);
    return start && hits(fault, brokers, target) ? { index, start: start.at, action: fault.action } : [];
  });
}

/** @param {Fault} fault @param {number[]} brokers The brokers that its roles resolved to. @param {Target} target */
function hits({ ends, target: named }, brokers, [machine, other]) {
  if (!ends) return !other && (named.includes(machine) || brokers.some(id => machine === `broker(${id})`));
  // A fault on all connections of a machine counts as a fault of that machine.
  if (ends[1] === 'brokers' || ends[1] === 'machines') return !other && ends[0] === machine;
  return other != null && ends.includes(machine) && ends.includes(other);
}

/** @type {Record<string, string | undefined>} */
const REPAIRS = {
  crash: 'Start it again',
  'power-loss': 'Switch it on again',
  'controlled-shutdown': 'Start it again',
  pause: 'Let it continue',
  isolate: 'Connect it again',
  partition: 'Connect them again',
  delay: 'Make it fast again',
};

/** @param {Target} target @returns {Record<string, FaultKeys>} By the text of the button. */
function possibleFaults([target, other]) {
  /** @param {string} to */
  const delay = to => ({ do: 'delay', from: target, to, by: '500ms', 'both-ways': true });
  if (other) return { 'Cut it': { do: 'partition', groups: [[target], [other]] }, 'Slow it down': delay(other) };
  const { run, state } = player.moment;
  if (run.brokers.some(id => target === `broker(${id})` && !state.brokers[id].up)) return {};
  const stops = { 'Kill the process': { do: 'crash', target }, 'Cut the power': { do: 'power-loss', target } };
  return {
    ...(target.startsWith('client') ? {} : stops),
    'Pause it': { do: 'pause', target },
    'Cut it off': { do: 'isolate', target },
    'Slow its network': delay('machines'),
  };
}

/** @param {Target} target */
export function drawActions(target) {
  const names = target.map(machineName).join(' and ');
  const title = target.length > 1 ? `The connection between ${names}` : names;
  find('.act h2', HTMLElement).textContent = `${title}, at ${(player.moment.at / 1e6).toFixed(3)} s`;
  const active = activeFaults(target);
  const at = clickTime();
  const repairs = active.map(({ index, start, action }) => {
    const button = make('button', 'end', REPAIRS[action] ?? `End ${action}`);
    button.onclick = () => change({ end: { fault: index, lasts: at - start } }, at);
    return button;
  });
  const faults = Object.entries(possibleFaults(target)).map(([text, keys]) => {
    const button = make('button', '', text);
    button.disabled = active.some(({ action }) => action === keys.do);
    button.onclick = () => change({ fault: { at: `${at / 1e6}s`, ...keys } }, at);
    return button;
  });
  find('.act div', HTMLElement).replaceChildren(...repairs, ...faults);
}
