// The player's elements, and the position of the viewer: a run, a frame and perhaps a record.
import { find } from '../../script/dom.js';
import { data } from './data.js';
import { toRuns } from './run.js';
import { localized } from './words.js';
/** @import { Tab } from './data.js' */
/** @import { Run } from './run.js' */
/** @import { State } from './state.js' */

/**
 * @typedef {object} Player The interface that the player's element offers to the page around it.
 * @property {{ run: Run, tab: number, state: State, at: number, next: number }} moment The frame that is shown, with its
 *   time and that of the next one. The element fires a `moment` event when it changes.
 * @property {(at: number) => void} go Shows a time.
 * @property {(label: string) => boolean} select Shows the corresponding moment of another variant, if the player has it.
 *   The element fires a `variant` event when it shows another one, and `address` when it follows a link.
 *   Within `[data-chooses-variant]`, it has no tabs.
 * @property {(tabs: Tab[], at?: number) => void} load Replaces the runs. Without a time, it shows that of the address.
 * @property {(at: number) => void} playTo Plays up to a time. For a viewer who wants no motion, it jumps there.
 * @property {() => void} pause Stops playing, and draws nothing again. The element has the class `playing` until then.
 * @property {string} [address] The page's own suffix of the address.
 */

/**
 * @typedef {object} Controls The panels move the viewer through these functions, so they need not import navigation.js.
 * @property {(frame: number) => void} go
 * @property {(tab: number) => void} selectTab
 * @property {(value: number | null) => void} selectRecord
 */

export const root = /** @type {HTMLElement & Player} */ (find('.player', HTMLElement));
root.classList.toggle('lesson', data.lesson != null);
root.innerHTML = `<div class="head"><div class="tabs" role="tablist"></div><div class="faults"></div>
<button class="language" hidden></button></div>
<div class="stage" role="tabpanel"><div class="pictures"><div class="map" role="group"></div><div class="groups"></div><div class="tables"></div>
<div class="closeup"><h3></h3><div class="board" role="grid"></div><ul class="legend"></ul></div></div>
<div class="telling"><div class="deck"><div class="controls"><button class="play"></button><button class="back"></button><div class="track"><input type="range" min="0" step="1"></div>
<button class="next"></button></div>
<div class="say" aria-live="polite"><p class="when"></p><p class="text"></p></div></div>
<div class="asked"></div></div>
<section class="life" hidden></section></div>
<details class="overview"><summary></summary><section class="whole"></section></details>
<details class="signs"><summary></summary></details><svg style="display:none"></svg>`;

/** @param {string} selector */
export const $ = selector => find(selector, HTMLElement, root);
export const slider = find('input', HTMLInputElement, root);

export const view = {
  runs: toRuns(data.tabs),
  tab: data.opens,
  frame: 0,
  /** The value of the selected record. @type {number | null} */
  record: null,
  get run() {
    return this.runs[this.tab];
  },
};

/** @param {Run} run */
export const nameOf = run => (run.name ? localized(run.name) : run.shortLabel);

// The namespace is a URL, and a test checks that a page contains none.
const SVG = find('svg', SVGElement, root).namespaceURI;

/** @param {string} tag @param {Record<string, string | number>} attributes @param {string} [text] */
export function svg(tag, attributes, text) {
  const element = /** @type {SVGElement} */ (document.createElementNS(SVG, tag));
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  if (text) element.textContent = text;
  return element;
}
