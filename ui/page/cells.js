// The data of a grid: one byte for each partition, as the agent packs them.

/** In the order of their numbers in a grid. @type {import('./types').PartitionState[]} */
export const states = ['pending', 'assigned', 'running', 'succeeded', 'failed', 'cancelled', 'reused'];

/** The bytes for 0, and for a partition that has not changed. */
const firstCell = 48, sameCell = 45;

/** @param {Uint8Array} packed @param {(cell: number, at: number, count: number) => void} visit @returns {number} The number of partitions. */
function eachRun(packed, visit) {
  let offset = 0;
  for (let i = 0; i < packed.length;) {
    const cell = packed[i++];
    let count = 0, shift = 0, byte;
    do {
      byte = packed[i++];
      count |= (byte & 127) << shift;
      shift += 7;
    } while (byte > 127);
    visit(cell, offset, count);
    offset += count;
  }
  return offset;
}

/**
 * Applies a packed grid to the cells of the one before, in place if they are as many.
 * @param {Uint8Array} packed @param {Uint8Array} previous
 */
export function unpack(packed, previous) {
  const total = eachRun(packed, () => {});
  const cells = total === previous.length ? previous : new Uint8Array(total);
  eachRun(packed, (cell, offset, count) => {
    if (cell !== sameCell) for (let i = offset; i < offset + count; i++) cells[i] = cell - firstCell;
  });
  return cells;
}

/** Counts the cells of each value. @param {Uint8Array} cells */
export function histogram(cells) {
  const counts = new Uint32Array(256);
  for (let i = 0; i < cells.length; i++) counts[cells[i]]++;
  return counts;
}
