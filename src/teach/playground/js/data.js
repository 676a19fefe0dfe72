// The requests and responses of the playground. The types have the names of those in ../mod.rs and ../edit.rs.
import { embedded } from '../../../report/run-report/script/dom.js';
/** @import { Tab } from '../../../report/run-report/player/js/data.js' */

/**
 * @typedef {{ do: string } & Record<string, unknown>} FaultKeys The keys of a `[[fault]]`.
 *
 * @typedef {{ fault: FaultKeys }
 *   | { end: { fault: number, lasts: number } }
 *   | { remove: number }
 *   | { workload: Record<string, unknown> }
 *   | { set: { key: string, value: unknown } }} Edit
 *
 * @typedef {{ text: string, edit?: Edit, at?: number }} PlayRequest
 * @typedef {{ text: string, played?: Played, mistakes?: { text: string, line: number } }} PlayResponse
 * @typedef {{ step: string, alone?: number[], truncated?: number[] }} Hint
 * @typedef {{ action: string, target: string, line: number, ends?: [string, string] }} Fault
 */

/**
 * @typedef {object} Played
 * @property {Tab[]} tabs
 * @property {Run[]} runs
 * @property {number} seed
 * @property {{ records: number | null, rate: number | null }} load
 * @property {Fault[]} faults
 */

/**
 * @typedef {object} Run
 * @property {Record<string, string>} headline By language.
 * @property {boolean} is_harmless
 * @property {boolean} is_bug
 * @property {{ challenge: string, standing: string } | null} attempt
 * @property {Hint | null} hint
 * @property {Record<string, [title: string, lines: string[]]> | null} account
 * @property {{ producers: Record<string, { acks: string }>, topics: Record<string, Record<string, unknown>> }} settings
 */

/**
 * @typedef {object} Simulator
 * @property {(request: PlayRequest | { homework: string, text: string }) => Promise<any>} respond
 * @property {() => void} stop Abandons the current request, whose promise is then rejected.
 */

/** The scenario that the page shows, and its runs. @type {{ text: string, played: Played }} */
export const current = embedded('#first');
