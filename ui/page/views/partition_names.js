// Names partitions by their files or rows.
import { read, runPath } from '../request.js';
import { partitionsLink } from '../status.js';
import { filesText, rowText } from '../format.js';

/** @typedef {import('../types').Summary} Summary */
/** @typedef {(run: Summary, partition: number) => import('../element.js').Child} PartitionLink */

/**
 * Returns a function that links to a partition. The link has the number until the name is read, or if there is none.
 * @param {AbortSignal} signal @param {() => void} redraw Is called when a name has been read. @returns {PartitionLink}
 */
export function partitionLinks(signal, redraw) {
  /** Empty while they are read. @type {Map<number, string>} */
  const names = new Map();
  return (run, partition) => {
    if (!names.has(partition)) {
      names.set(partition, '');
      readName(run, partition, signal).then((name) => {
        names.set(partition, name);
        redraw();
      }, () => names.delete(partition)); // the next drawing tries again
    }
    return partitionsLink(run, names.get(partition) || `Partition ${partition}`, { partition: String(partition) });
  };
}

/** @param {Summary} run @param {number} partition @param {AbortSignal} signal */
async function readName(run, partition, signal) {
  const [p] = /** @type {import('../types').Partition[]} */ ((await read(runPath(run, 'partitions'), { partitions: partition, files: true }, signal)).data);
  return p.file ? filesText(p.file) : rowText(run, p.row);
}
