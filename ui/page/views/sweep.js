// The outcomes of a sweep or of rows, with the metrics that the tasks printed.
import { downloadButton, firstBytes } from '../download.js';
import { h, show } from '../element.js';
import { poll } from '../poll.js';
import { problemText } from '../problem.js';
import { runPath, send } from '../request.js';
import { updateQuery } from '../router.js';
import { parseTable, sheet } from '../sheet.js';
import { panel } from '../status.js';
import { isTerminal, number, pluralize, size } from '../format.js';
import { needsCommand } from './run_actions.js';

/** How much of the table is read and sorted, in bytes, and how many rows of that are shown. */
const maxBytes = 4 << 20, maxRows = 200;

/**
 * Drops the last lines if there are none. For `agent run`, it also gives the job's columns the user's names, or drops them.
 * @param {string[][]} table @param {string[]} columns Of the job's rows. @param {import('../types').Typed} [typed]
 */
function forDisplay([heading = [], ...rows], columns, typed) {
  const usersNames = Object.values(typed?.columns ?? {}), taken = new Set([...usersNames, ...heading]);
  const titles = heading.map((title, i) => {
    if (typed && columns.includes(title)) return typed.columns?.[title];
    if (title === 'last_line' && !columns.includes(title) && !rows.some((r) => r[i])) return undefined;
    if (!usersNames.includes(title)) return title;
    const prefix = ['status', 'exit_code'].includes(title) ? 'run_' : 'result_';
    while (taken.has(title)) title = prefix + title;
    return title;
  });
  return [titles.filter((title) => title !== undefined), ...rows.map((r) => r.filter((_, i) => titles[i] !== undefined))];
}

/** Returns an element that stays empty for other jobs. @param {{ run: import('../types').Summary }} latest @param {AbortSignal} signal */
export function sweepTable(latest, signal) {
  const problem = h('div'), content = h('div');
  const request = (options = {}) => send('GET', runPath(latest.run, 'results.csv'), options);
  let shown = '';
  poll(signal, problem, async (pollSignal) => {
    const { run } = latest;
    if (!isTerminal(run.status) || run.ended === shown) return 500;
    const { sweep, rows: table, sheet: written, from } = run.job?.split ?? {}, columns = sweep?.map((p) => p.name) ?? (table ?? written ?? from)?.columns;
    if (!columns) return Infinity;
    const bytes = await firstBytes(await request({ signal: pollSignal }), maxBytes + 1), truncated = bytes.size > maxBytes;
    const [heading = [], ...rows] = forDisplay(parseTable(await bytes.text(), ','), columns, run.typed);
    if (truncated) rows.pop(); // it may be incomplete
    content.replaceChildren(panel('Outcomes',
      sheet(heading, rows, maxRows, { sort: new URLSearchParams(location.search).get('sort') ?? '', onSort: (sort) => updateQuery({ sort }) }),
      h('p', { class: 'tools' }, h('span', { class: 'quiet' }, rows.length > maxRows && `The first ${number(maxRows)} of `, pluralize(rows.length, 'row'),
        truncated && `. Sorting covers only these, the first ${size(maxBytes)} of the table.`),
      !needsCommand(run)
        && downloadButton(() => 'results.csv', request, (error) => show(problem, problemText(error)), 'Download results.csv'))));
    shown = run.ended ?? '';
    return 500;
  });
  return h('div', {}, problem, content);
}
