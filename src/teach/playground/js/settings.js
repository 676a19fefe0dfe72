// The form beside the map: settings, the load, and buttons that add clients.
import { find } from '../../../report/run-report/script/dom.js';
import { current } from './data.js';
import { change, clickTime, player } from './scenario.js';
import { say } from './words.js';

const form = find('.settings', HTMLFormElement);
/** @param {string} name */
const menu = name => find(`[name="${name}"]`, HTMLSelectElement, form);

/**
 * A value that was typed into the scenario is added to the menu.
 * @param {string} name
 * @param {unknown} setting
 */
function select(name, setting) {
  const value = String(setting);
  if (![...menu(name).options].some(option => option.value === value)) menu(name).add(new Option(value));
  menu(name).value = value;
}

export function drawSettings() {
  const { runs, load } = current.played;
  const { producers, topics } = runs[player.moment.tab].settings;
  const [topic] = Object.values(topics);
  const [producer] = Object.values(producers);
  for (const name of ['min.insync.replicas', 'unclean.leader.election.enable']) select(name, topic[name]);
  // Kafka's default is Long.MAX_VALUE, which means never.
  select('flush.messages', Number(topic['flush.messages']) > 1e18 ? '' : topic['flush.messages']);
  menu('flush.messages').options[0].text = say('never');
  menu('acks').disabled = !producer;
  if (producer) select('acks', producer.acks);
  for (const [name, value] of Object.entries(load))
    find(`[name=${name}]`, HTMLInputElement, form).value = String(value ?? '');
}

/** An empty field stands for the default. @param {HTMLInputElement | HTMLSelectElement} field */
function settingOf(field) {
  if (field.value === '') return null;
  if (field instanceof HTMLInputElement) return field.valueAsNumber;
  return field.name === 'acks' ? field.value : JSON.parse(field.value);
}

export function listenToSettings() {
  form.onsubmit = event => event.preventDefault();
  form.onchange = ({ target }) => {
    if (!(target instanceof HTMLInputElement || target instanceof HTMLSelectElement) || !target.reportValidity())
      return;
    change({ set: { key: target.name, value: settingOf(target) } });
  };
  const start = () => ({
    topic: Object.keys(current.played.runs[0].settings.topics)[0],
    start: `${clickTime() / 1e6}s`,
  });
  find('[name=produce]', HTMLElement).onclick = () =>
    change({ workload: { kind: 'produce', ...start(), records: 12, rate: 3, acks: menu('acks').value || 'all' } });
  // By default, a new group would skip all records that were written before it started.
  find('[name=consume]', HTMLElement).onclick = () =>
    change({ workload: { kind: 'consume', ...start(), group: 'readers', config: { 'auto.offset.reset': 'earliest' } } });
}
