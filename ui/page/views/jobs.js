// The first view: the runs, with running, stuck and failed ones first, and the standing jobs.
import { h, show } from '../element.js';
import { poll } from '../poll.js';
import { onKeys } from '../keys.js';
import { Pager, searchField, table } from '../list.js';
import { read } from '../request.js';
import { updateQuery } from '../router.js';
import { savedFilters } from '../saved_filters.js';
import { pluralize, number, isTerminal } from '../format.js';
import { runColumns, runRow, updateRuns } from './run_row.js';
import { standingJobs } from './standing.js';

/** @typedef {import('../types').RunStub} RunStub */
/** @typedef {import('../types').Totals} Totals */

const perPage = 25;
const statuses = ['', 'unfinished', 'failed', 'succeeded', 'cancelled'];

/** Text with an operator is an expression. Other words match within IDs, names and parameters. @param {string} text */
function asQuery(text) { return /[<>]|[=!]=|&&|\|\||^!/.test(text) ? { filter: text } : { search: text }; }

/** Counts the runs that a status selects. @param {Totals} totals @param {string} statusFilter */
function countRuns(totals, statusFilter) {
  return Object.entries(totals.status).reduce((n, [s, k]) => !statusFilter || s === statusFilter || statusFilter === 'unfinished' && !isTerminal(s) ? n + k : n, 0);
}

/** @param {import('../types').ViewContext} context */
export function view(context) {
  const { root, query, signal } = context;
  let statusFilter = statuses.find((s) => s === query.get('only')) ?? '';
  /** The runs as shown. New ones wait behind a button, so that nothing moves under the mouse. @type {(RunStub & { deleted?: boolean })[]} */
  let rows = [];
  let next = '';
  const relist = () => {
    rows = [];
    reload();
  };

  const tiles = h('div', { class: 'tiles' }), problem = h('div'), fresh = h('span');
  const pager = new Pager(query, 'page', relist);
  const search = searchField(context, 'Search runs', 'Part of a name, or an expression: partitions.failed > 0', () => pager.reset());
  const saved = savedFilters(() => ({ only: statusFilter, search: search.value.trim() }));
  const buttons = h('span', { class: 'choice', role: 'group', 'aria-label': 'Which runs' });
  const list = table('Runs', runColumns);
  root.append(h('h1', {}, 'Jobs'), tiles, h('section', { class: 'panel', 'aria-label': 'Runs' }, h('div', { class: 'head' }, h('h2', {}, 'Runs'), fresh),
    h('div', { class: 'tools' }, buttons, search, saved.button), saved.list, problem, list.element, pager.element), standingJobs(context));

  /** @param {string} status */
  function choose(status) {
    statusFilter = status;
    updateQuery({ only: statusFilter });
    pager.reset();
  }

  /** @param {Totals} all */
  function showTiles(all) {
    const tile = (/** @type {string} */ status, /** @type {number} */ n, /** @type {string} */ text) =>
      h('button', { class: 'tile ' + (n ? status : ''), onclick: () => choose(status) }, h('b', {}, number(n)), ' ', text);
    show(tiles, tile('unfinished', countRuns(all, 'unfinished'), 'unfinished'), tile('failed', all.last_day.failed ?? 0, 'failed in 24h'),
      tile('succeeded', all.last_day.succeeded ?? 0, 'succeeded in 24h'));
  }

  const reload = poll(signal, problem, async (pollSignal) => {
    show(buttons, statuses.map((s) => h('button', { 'aria-pressed': String(s === statusFilter), onclick: () => choose(s) }, s || 'all')));
    if (!rows.length && !pager.element.firstChild) list.fill([], 'Reading the runs…');
    const searchText = new URLSearchParams(location.search).get('search') ?? '', searchQuery = asQuery(searchText);
    const [page, all, matching] = await Promise.all([
      read('/jobs', { ...searchQuery, status: statusFilter, active_first: true, per_page: perPage, next_token: pager.token }, pollSignal),
      read('/jobs/totals', {}, pollSignal).then((totals) => { showTiles(totals.data); return totals; }), // a new expression takes longer
      searchText ? read('/jobs/totals', searchQuery, pollSignal) : null]).catch((error) => {
      if (!rows.length && !pollSignal.aborted) list.fill([], ''); // those of the query before
      throw error;
    });
    if (rows.length) rows = await updateRuns(rows, page.data, pollSignal); else [rows, next] = [page.data, page.next];
    // A run that has ended makes room for an older one, which is not new.
    const newest = Math.max(...rows.map((r) => Date.parse(r.submitted)));
    const added = /** @type {RunStub[]} */ (page.data).filter((p) => !rows.some((r) => r.id === p.id) && (p.status !== 'succeeded' || Date.parse(p.submitted) >= newest)).length;
    show(fresh, added > 0 && h('button', { class: 'main', onclick: relist }, `Show ${added === perPage ? added + ' or more new runs' : pluralize(added, 'new run')}`));
    list.fill(rows.map(runRow), statusFilter || searchText ? 'No run matches.' : ['No runs yet. In a terminal: ', h('code', {}, 'agent job run -count 3 -- echo hello')]);
    pager.update(next, (statusFilter || searchText ? `${number(countRuns((matching ?? all).data, statusFilter))} of ` : '') + pluralize(all.data.total, 'run'));
  });
  onKeys('f', 'show only failed runs', () => choose(statusFilter === 'failed' ? '' : 'failed'), signal);
  onKeys('n', 'show new runs', relist, signal);
  onKeys('s', 'save the filter', () => saved.button.click(), signal);
}
