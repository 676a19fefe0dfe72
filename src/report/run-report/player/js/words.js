// The language of the page, and the texts of ../words.*.json in that language.
import { data } from './data.js';
/** @import { Texts } from './data.js' */

export const languages = Object.keys(data.words);

/** ../../script/language.js sets it. */
export const language = () => document.documentElement.lang;

/**
 * Translates `key`, and fills in `{0}`, `{1}` and so on.
 * @param {string} key
 * @param {(string | number)[]} values
 */
export const t = (key, ...values) => data.words[language()][key].replace(/\{(\d)\}/g, (_, n) => String(values[n]));

/** A, B, … Z, AA. @param {number} number @returns {string} */
const letters = number => (number < 26 ? '' : letters(Math.floor(number / 26) - 1)) + String.fromCharCode(65 + (number % 26));

/**
 * A report calls a record by its value, as its texts do. A lesson has letters instead, which nobody mistakes for
 * offsets. The values of producer 2 begin at 1000000, and a lesson calls the first one `2:A`.
 * @param {number | string} value
 */
export function recordName(value) {
  if (typeof value !== 'number' || value < 0 || !data.lesson) return String(value);
  const own = letters(value % 1e6);
  return value < 1e6 ? own : `${Math.floor(value / 1e6) + 1}:${own}`;
}

/** @param {Texts} texts */
export const localized = texts => texts[language()] ?? texts.en;

/** A moment has the whole milliseconds of `at_ms` in the JSON, so it reads the same in the answer. @param {number} micros */
export const seconds = micros => t('s', (Math.floor(micros / 1000) / 1000).toFixed(3));
