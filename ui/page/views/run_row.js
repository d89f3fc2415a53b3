// A run as a row of a table.
import { h } from '../element.js';
import { read } from '../request.js';
import { badge, namespaceTag, paramsTag, progress, runLink, time } from '../status.js';
import { duration, isTerminal } from '../format.js';

/** @typedef {import('../types').RunStub} RunStub */

export const runColumns = ['Status', 'Run', 'Partitions', 'Submitted', 'Took', 'CPU time'];

/** Returns the milliseconds from the start of a run to its end, or to now. @param {RunStub} r */
export function elapsed(r) { return r.started ? (r.ended ? Date.parse(r.ended) : Date.now()) - Date.parse(r.started) : 0; }

/** The status of a run, as `agent top` has it. @param {RunStub} r */
export function runBadge(r) { return badge(isTerminal(r.status) ? r.status : r.held ? 'paused' : r.stuck ? 'stuck' : r.status); }

/** @param {RunStub & { deleted?: boolean }} r */
export function runRow(r) {
  const reason = r.stuck || r.error;
  return h('tr', { 'data-key': r.id }, h('td', {}, r.deleted ? badge('cancelled', 'deleted') : runBadge(r)),
    h('td', { class: 'subject' }, runLink(r), namespaceTag(r), paramsTag(r),
      reason && h('span', { class: r.stuck ? 'why waits' : 'why', title: reason }, reason)),
    h('td', { class: 'broad' }, progress(r.partitions)), h('td', {}, time(r.submitted)),
    h('td', { class: 'nowrap', 'data-label': r.started && 'took' }, r.started && [duration(elapsed(r)), r.generation > 1 && h('small', { class: 'quiet', title: 'Includes the wait for the retry.' }, ' (retried)')]),
    h('td', { class: 'nowrap', 'data-label': r.totals?.attempts ? 'CPU' : null }, Boolean(r.totals?.attempts) && duration(r.totals?.cpu_ms ?? 0)));
}

/**
 * Returns the present state of the runs that are shown, in their order, even of those that have left the page.
 * @param {(RunStub & { deleted?: boolean })[]} shown @param {RunStub[]} page @param {AbortSignal} signal @param {import('../request.js').Query} [query]
 */
export async function updateRuns(shown, page, signal, query) {
  const ids = shown.filter((r) => !r.deleted && !page.some((p) => p.id === r.id)).map((r) => r.id).join(',');
  const current = page.concat(ids ? (await read('/jobs', { ids, ...query }, signal)).data : []);
  return shown.map((r) => current.find((p) => p.id === r.id) ?? { ...r, deleted: true });
}
