// Lays out directed graphs from left to right.

/**
 * Splits a graph into its connected parts, and gives each node a column and a row. A node is to the right of all
 * that feed it.
 * @param {Map<string, string[]>} upstream Of each node.
 * @returns {Map<string, { column: number, row: number }>[]}
 */
export function layOut(upstream) {
  /** @type {Map<string, string[]>} */
  const downstream = new Map([...upstream.keys()].map((id) => [id, []]));
  for (const [id, from] of upstream) for (const f of from) downstream.get(f)?.push(id);
  const unvisited = new Set(upstream.keys()), parts = [];
  for (const start of unvisited) {
    const part = new Set([start]);
    for (const id of part) {
      unvisited.delete(id);
      for (const neighbour of [...upstream.get(id) ?? [], ...downstream.get(id) ?? []]) part.add(neighbour);
    }
    parts.push(layOutComponent(part, upstream));
  }
  return parts;
}

/** @param {Set<string>} waiting @param {Map<string, string[]>} upstream */
function layOutComponent(waiting, upstream) {
  /** @type {Map<string, { column: number, row: number }>} */
  const positions = new Map();
  const upstreamRow = (/** @type {string} */ id) => positions.get(upstream.get(id)?.[0] ?? '')?.row ?? 0;
  for (let column = 0; waiting.size; column++) {
    let ready = [...waiting].filter((id) => upstream.get(id)?.every((f) => positions.has(f)));
    if (!ready.length) ready = [...waiting].slice(0, 1); // jobs on a schedule may read each other
    let row = -1;
    for (const id of ready.sort((a, b) => upstreamRow(a) - upstreamRow(b))) {
      row = Math.max(row + 1, upstreamRow(id));
      positions.set(id, { column, row });
      waiting.delete(id);
    }
  }
  return positions;
}
