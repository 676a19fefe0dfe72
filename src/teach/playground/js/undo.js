// The browser's history is the undo stack, so Back undoes too, and a reload keeps the stack.
// Each entry has the text of the editor, even if that text cannot be run.

/**
 * @typedef {object} Entry
 * @property {number} depth The number of entries that can be undone.
 * @property {string} text
 * @property {string | null} homework The teacher's file, if the text is an answer.
 * @property {number} [at] The time that was shown when the next entry was made.
 */

let isUndoing = false;
addEventListener('popstate', () => {
  isUndoing = false;
});

/** A link that was just opened has none. @returns {Entry | null} */
export const entry = () => history.state;

/** @param {Partial<Entry>} change */
export const amend = change => history.replaceState({ ...entry(), ...change }, '');

/** @param {string} text @param {number} at The time to show if it is undone. */
export function record(text, at) {
  amend({ at });
  history.pushState({ ...entry(), depth: (entry()?.depth ?? 0) + 1, text }, '');
}

export function undo() {
  // The history moves later. A second click in that time would see the old depth, and could leave the page.
  if (isUndoing || !entry()?.depth) return;
  isUndoing = true;
  history.back();
}
