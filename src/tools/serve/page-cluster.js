// The status that page.rs sends, and questions about it.

/**
 * @typedef {'running' | 'paused' | 'stopping' | 'no power' | 'down'} Process
 * @typedef {string[]} Target One machine, or both ends of a connection.
 */

/**
 * @typedef {object} Partition
 * @property {string} name
 * @property {number | null} leader
 * @property {number} leader_epoch
 * @property {number[]} replicas
 * @property {number[]} isr
 * @property {number[]} elr
 * @property {number} high_watermark
 * @property {number} acknowledged
 * @property {number} lost
 */

/**
 * @typedef {object} Cluster
 * @property {string} addresses
 * @property {{ name: string, process: Process }[]} nodes
 * @property {{ isolated: string[], slow: string[], cuts: string[][], impaired: string[][] }} network
 * @property {Partition[]} partitions
 */

/** @param {Cluster} cluster @param {string} name */
export const processOf = (cluster, name) => cluster.nodes.find(node => node.name === name)?.process ?? 'down';

/**
 * Whether one of the connections involves the whole target.
 * @param {string[][]} links
 * @param {Target} target
 */
export const involves = (links, target) => links.some(link => target.every(end => link.includes(end)));

/** @param {Cluster} cluster @param {Target} target */
export function networkOf({ network }, target) {
  /** @param {string[]} nodes @param {string[][]} links */
  const isAmong = (nodes, links) =>
    target.some(end => nodes.includes(end)) || (target.length > 1 && involves(links, target));
  return isAmong(network.isolated, network.cuts) ? 'cut' : isAmong(network.slow, network.impaired) ? 'slow' : '';
}

/** @param {Target} target */
export function titleOf(target) {
  const names = target.map(name => name.replace('-', ' ').replace(/^./, first => first.toUpperCase())).join(' and ');
  return target.length > 1 ? `The connection between ${names}` : names;
}
