// The address names the position. `#acks=1/3` is the third step of a run, and `#acks=1/1.856214s` is any time in it.
import { findAll, make } from '../../script/dom.js';
import { frameAt, stopAt } from './run.js';
import { root, view } from './view.js';
/** @import { Run } from './run.js' */

/** @param {Run} run */
const encodedLabel = run => encodeURIComponent(run.label).replace(/%3D/g, '=').replace(/%2C/g, ',');

export function writeAddress() {
  const { run, frame } = view;
  const stop = stopAt(run, frame);
  const parts = [encodedLabel(run), stop < 0 ? `${run.times[frame] / 1e6}s` : stop + 1];
  try {
    history.replaceState(history.state, '', `#${parts.join('/')}${root.address ?? ''}`);
  } catch {
    // A page that is embedded in another one has no address.
  }
}

/** Moves the view to the position in the address. Returns whether the address has one. */
export function readAddress() {
  const [label, where] = location.hash.slice(1).split('/');
  const tab = view.runs.findIndex(run => encodedLabel(run) === label);
  if (tab < 0 || !where) return false;
  view.tab = tab;
  view.frame = view.run.stops[Number(where) - 1]?.frame ?? frameAt(view.run, Math.round(parseFloat(where) * 1e6) || 0);
  return true;
}

/** Turns the times in the text of a report into links to those times. */
export function linkTimes() {
  for (const run of view.runs) {
    const section = findAll('section[id]').find(section => section.id.replace(/-\d+$/, '') === run.label);
    for (const line of section ? findAll('.account li', section) : []) {
      const [, time, text] = line.textContent.match(/^(\d+\.\d{3})s (.*)/s) ?? [];
      if (!time) continue;
      const link = make('a', '', `${time}s`);
      // The text truncates the time to milliseconds.
      link.href = `#${encodedLabel(run)}/${time}999s`;
      line.replaceChildren(link, ` ${text}`);
    }
  }
}
