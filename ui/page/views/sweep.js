// The outcomes of a sweep or of rows, with the metrics that the tasks printed.
import { downloadButton, firstBytes } from '../download.js';
import { h, show } from '../element.js';
import { poll } from '../poll.js';
import { problemText } from '../problem.js';
import { read, runPath, send } from '../request.js';
import { updateQuery } from '../router.js';
import { parseTable, sheet } from '../sheet.js';
import { panel } from '../status.js';
import { isTerminal, number, pluralize, size } from '../format.js';

/** How much of the table is read and sorted, in bytes, and how many rows of that are shown. */
const maxBytes = 4 << 20, maxRows = 200;
/** More keys than these are not metrics, and stay in their lines. */
const maxMetrics = 100;

/** Returns the values of a JSON object as text, or null for another line. @param {string} line */
function parseMetrics(line) {
  try {
    const exact = JSON.parse(line, /** @param {{ source?: string }} [context] */ (_, value, context) => typeof value === 'number' ? context?.source ?? value : value); // all digits
    return line.trimStart().startsWith('{') ? new Map(Object.entries(JSON.parse(line)).map(([key, value]) => [key, typeof value === 'object' ? JSON.stringify(value) : String(exact[key])])) : null;
  } catch {
    return null;
  }
}

/** Gives each key of the last lines a column, as `agent run` does. @param {string[][]} table Its last column is last_line. */
function withMetrics([heading = [], ...rows]) {
  const last = heading.length - 1, metrics = rows.map((r) => parseMetrics(r[last] ?? '')), keys = [...new Set(metrics.flatMap((m) => [...m?.keys() ?? []]))];
  if (keys.length > maxMetrics) return [heading, ...rows];
  const otherLines = rows.some((r, i) => r[last] && !metrics[i]);
  return [[...heading.slice(0, last), ...keys, ...otherLines ? [heading[last]] : []],
    ...rows.map((r, i) => [...r.slice(0, last), ...keys.map((key) => metrics[i]?.get(key) ?? ''), ...otherLines ? [metrics[i] ? '' : r[last]] : []])];
}

/** Returns an element that stays empty for other jobs. @param {{ run: import('../types').Summary }} latest @param {AbortSignal} signal */
export function sweepTable(latest, signal) {
  const problem = h('div'), content = h('div');
  const request = () => send('GET', runPath(latest.run, 'results.csv'), { signal });
  let shown = '';
  poll(signal, problem, async (pollSignal) => {
    const { run } = latest;
    if (!isTerminal(run.status) || run.ended === shown) return 500;
    const { split } = (await read(runPath(run), {}, pollSignal)).data.job;
    if (!split?.sweep && !split?.rows) return Infinity;
    const bytes = await firstBytes(await request(), maxBytes + 1), truncated = bytes.size > maxBytes;
    const [heading = [], ...rows] = withMetrics(parseTable(await bytes.text(), ','));
    if (truncated) rows.pop(); // it may be incomplete
    content.replaceChildren(panel('Outcomes',
      sheet(heading, rows, maxRows, { sort: new URLSearchParams(location.search).get('sort') ?? '', onSort: (sort) => updateQuery({ sort }) }),
      h('p', { class: 'tools' }, h('span', { class: 'quiet' }, rows.length > maxRows && `The first ${number(maxRows)} of `, pluralize(rows.length, 'row'),
        truncated && `. Sorting covers only these, the first ${size(maxBytes)} of the table.`),
      downloadButton(() => 'results.csv', request, (error) => show(problem, problemText(error)), 'Download results.csv'))));
    shown = run.ended ?? '';
    return 500;
  });
  return h('div', {}, problem, content);
}
