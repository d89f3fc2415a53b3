// Lays out directed graphs from left to right.

/**
 * Splits a graph into its connected parts, and gives each node a column and a row. A node stands to the right of all
 * that feed it.
 * @param {Map<string, string[]>} feeders Of each node.
 * @returns {Map<string, { column: number, row: number }>[]}
 */
export function layOut(feeders) {
  /** @type {Map<string, string[]>} */
  const readers = new Map([...feeders.keys()].map((id) => [id, []]));
  for (const [id, from] of feeders) for (const f of from) readers.get(f)?.push(id);
  const left = new Set(feeders.keys()), parts = [];
  for (const start of left) {
    const part = new Set([start]);
    for (const id of part) {
      left.delete(id);
      for (const near of [...feeders.get(id) ?? [], ...readers.get(id) ?? []]) part.add(near);
    }
    parts.push(place(part, feeders));
  }
  return parts;
}

/** @param {Set<string>} waiting @param {Map<string, string[]>} feeders */
function place(waiting, feeders) {
  /** @type {Map<string, { column: number, row: number }>} */
  const places = new Map();
  const rowOf = (/** @type {string} */ id) => places.get(feeders.get(id)?.[0] ?? '')?.row ?? 0;
  for (let column = 0; waiting.size; column++) {
    let ready = [...waiting].filter((id) => feeders.get(id)?.every((f) => places.has(f)));
    if (!ready.length) ready = [...waiting].slice(0, 1); // jobs on a schedule may read each other
    let row = -1;
    for (const id of ready.sort((a, b) => rowOf(a) - rowOf(b))) {
      row = Math.max(row + 1, rowOf(id));
      places.set(id, { column, row });
      waiting.delete(id);
    }
  }
  return places;
}
