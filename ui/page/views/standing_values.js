// The newest run of a job for each value of its parameters, such as each day.
import { h, show } from '../element.js';
import { poll } from '../poll.js';
import { read } from '../request.js';
import { badge, panel, paramsText, runLink } from '../status.js';
import { number, pluralize } from '../format.js';

/** @typedef {import('../types').RunStub} RunStub */

/** How many of the newest runs are considered: the largest page, and as many as the servers retain by default. */
const maxRuns = 1000;

/** @param {string} name @param {AbortSignal} signal */
export function outcomesByValue(name, signal) {
  const problem = h('div'), content = h('div');
  poll(signal, problem, async (pollSignal) => {
    const { data, next } = await read('/jobs', { name, newest: true, per_page: maxRuns }, pollSignal);
    const runs = /** @type {RunStub[]} */ (data).filter((r) => r.params);
    const newest = [...new Map(runs.toReversed().map((r) => [JSON.stringify(r.params), r])).values()];
    newest.sort((a, b) => paramsText(b).localeCompare(paramsText(a), 'en', { numeric: true }));
    const failed = newest.filter((r) => r.status === 'failed').length;
    show(content, newest.length > 0 && panel('Newest run of each value',
      h('ul', { class: 'values' }, newest.map((r) => h('li', { 'data-key': r.id }, runLink(r, badge(r.status, `${paramsText(r)} ${r.status}`))))),
      h('p', { class: 'quiet' }, `${pluralize(newest.length, 'value')}, ${number(failed)} failed`, next && `, in the newest ${number(maxRuns)} runs`)));
    return Math.max(3000, 20 * data.length);
  });
  return h('div', {}, problem, content);
}
