// The data of a grid: one byte for each partition, as the agent packs them.

/** In the order of their numbers in a grid. @type {import('./types').PartitionState[]} */
export const states = ['pending', 'assigned', 'running', 'succeeded', 'failed', 'cancelled', 'reused'];

/** The bytes for 0, and for a partition that has not changed. */
const firstCell = 48, sameCell = 45;

/** @param {Uint8Array} packed @param {(cell: number, at: number, count: number) => void} each @returns {number} The number of partitions. */
function eachRun(packed, each) {
  let at = 0;
  for (let i = 0; i < packed.length;) {
    const cell = packed[i++];
    let count = 0, shift = 0, byte;
    do {
      byte = packed[i++];
      count |= (byte & 127) << shift;
      shift += 7;
    } while (byte > 127);
    each(cell, at, count);
    at += count;
  }
  return at;
}

/**
 * Applies a packed grid to the cells of the one before, in place if they are as many.
 * @param {Uint8Array} packed @param {Uint8Array} before
 */
export function unpack(packed, before) {
  const total = eachRun(packed, () => {});
  const cells = total === before.length ? before : new Uint8Array(total);
  eachRun(packed, (cell, at, count) => {
    if (cell !== sameCell) for (let i = at; i < at + count; i++) cells[i] = cell - firstCell;
  });
  return cells;
}

/** Counts the cells of each value. @param {Uint8Array} cells */
export function histogram(cells) {
  const counts = new Uint32Array(256);
  for (let i = 0; i < cells.length; i++) counts[cells[i]]++;
  return counts;
}
