// The texts of ../words.json, in the language that the player has chosen.
import { embedded } from '../../../report/run-report/script/dom.js';

/** @type {Record<string, [en: string, zh: string]>} */
const PHRASES = embedded('#phrases');

export const language = () => document.documentElement.lang;

/** Fills in `{0}`, `{1}` and so on. @param {string} key @param {(string | number)[]} values */
export const say = (key, ...values) =>
  PHRASES[key][Number(language() === 'zh')].replace(/\{(\d)\}/g, (_, n) => String(values[n]));

/** @param {number} micros */
export const seconds = micros => say('seconds', (Math.floor(micros / 1000) / 1000).toFixed(3));
