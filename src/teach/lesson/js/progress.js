// Remembers in this browser where the student was. Without storage, the pages work and remember nothing.

/**
 * @typedef {object} Progress
 * @property {Record<string, { at: string, isDone: boolean }>} lessons
 * @property {string} [strip] The strip of a chapter that was shown last.
 * @property {Record<string, string[] | undefined>} tried The positions that were tried in each strip.
 * @property {string[]} challenges The challenges of the playground that are solved.
 */

const KEY = 'faultline-course';

/** @returns {Progress} */
export function recall() {
  const none = { lessons: {}, tried: {}, challenges: [] };
  try {
    return { ...none, ...JSON.parse(localStorage.getItem(KEY) ?? '{}') };
  } catch {
    return none;
  }
}

/** @param {Partial<Progress>} change */
export function remember(change) {
  try {
    localStorage.setItem(KEY, JSON.stringify({ ...recall(), ...change }));
  } catch {
    // The browser refuses storage, for example in a private window.
  }
}
