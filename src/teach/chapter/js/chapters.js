// The data of ../play.rs, and the words of this page.
import { language } from '../../../report/run-report/player/js/words.js';
import { embedded } from '../../../report/run-report/script/dom.js';
/** @import { Texts } from '../../../report/run-report/player/js/data.js' */

/**
 * @typedef {object} Position
 * @property {number} sentence
 * @property {number} missing
 * @property {number} repeated
 * @property {[value: number, times: number | null][]} later
 * @property {Record<number, number[] | undefined>} wiped By broker.
 * @property {[value: number, passages: ('request' | 'ack' | 'lostack')[]][]} [lost_acks]
 */

/**
 * @typedef {object} Strip
 * @property {Texts} name
 * @property {Texts} say
 * @property {Texts} task
 * @property {Texts} then
 * @property {Texts | null} price
 * @property {Texts | null} next
 * @property {Texts[]} sentences
 * @property {Position[]} positions
 */

/**
 * @typedef {object} Chapter
 * @property {string} name
 * @property {Texts} title
 * @property {Texts} handle
 * @property {string[]} labels
 * @property {boolean} is_time
 * @property {number} opens
 * @property {Texts} bars
 * @property {string | null} series
 * @property {Texts} fault
 * @property {string[]} hit
 * @property {boolean} is_power_loss
 * @property {boolean} has_group
 * @property {[name: Texts, from: number, to: number][]} bands
 * @property {Strip[]} strips
 */

/**
 * @typedef {Strip & { chapter: Chapter, tab: number }} Stage A strip, and the index of its first picture in the player.
 */

/** @type {Chapter[]} */
export const chapters = embedded('#chapter-data');

/** All strips, in the order in which the reader meets them. @type {Stage[]} */
export const stages = [];
let tab = 0;
for (const chapter of chapters) {
  for (const strip of chapter.strips) {
    stages.push({ ...strip, chapter, tab });
    tab += chapter.is_time ? 1 : chapter.labels.length;
  }
}

/** @param {Position} position */
export const harmOf = ({ missing, repeated }) => missing + repeated;

/** @type {Record<string, string[]>} */
const WORDS = embedded('#chapter-words');

/** @param {string} key @param {(string | number)[]} values */
export const word = (key, ...values) => WORDS[key][language() === 'zh' ? 1 : 0].replace(/\{(\d)\}/g, (_, n) => String(values[n]));
