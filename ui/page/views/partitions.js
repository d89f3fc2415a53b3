// All partitions of a run as a grid, with a table of the chosen ones beside it.
import { states } from '../cells.js';
import { h, show } from '../element.js';
import { poll } from '../poll.js';
import { onKeys } from '../keys.js';
import { Pager, table } from '../list.js';
import { read, runPath } from '../request.js';
import { hasCapability } from '../permissions.js';
import { updateQuery } from '../router.js';
import { badge } from '../status.js';
import { countPartitions, filesText, pluralize, duration, number, oneLine, isTerminal, rowText, parseRanges } from '../format.js';
import { partitionGrid } from './partition_grid.js';
import { openDetails, reason } from './partition_details.js';
import { retryButton } from './run_actions.js';
import { head } from './run_head.js';

/** @typedef {import('../types').Partition} Partition */

const perPage = 50;
/** Selects the partitions that had an earlier attempt, or wait for another. */
const repeatedFilter = 'attempt > 1 || state == "pending" && failures + losses > 0';

/** Names of nodes by ID, where the token may read them. @type {Map<string, string>} */
const nodeNames = new Map();

/** @param {Partition[]} page */
async function loadNodeNames(page) {
  const unknown = new Set(page.flatMap((p) => p.node && !nodeNames.has(p.node) && hasCapability('read-nodes') ? [p.node] : []));
  await Promise.all([...unknown].map(async (id) => nodeNames.set(id, await read('/node/' + encodeURIComponent(id)).then((a) => a.data.name, () => id))));
}

/** @param {import('../types').ViewContext} context */
export async function view(context) {
  const { root, query, signal } = context;
  let state = states.find((s) => s === query.get('state')), select = query.get('select') ?? '', repeated = query.has('repeated');
  /** The rows as shown, and the index at which they were read. @type {Partition[]} */
  let rows = [];
  let index = '', next = '';

  const legend = h('div', { class: 'tools', role: 'group', 'aria-label': 'Partitions by state' }), problem = h('div'), selectionBar = h('p', { class: 'tools' });
  const latest = await head(context, '/partitions', showChoice);
  const list = table('Partitions', ['Partition', 'State', 'Took', 'Node', 'Attempt']);
  const pager = new Pager(query, 'page', () => {
    [rows, index] = [[], ''];
    reload();
  });
  const { element, grid } = partitionGrid(context, latest, ({ first, last }) => {
    if (first === last) openDetails(latest, first, signal); else choose(state, `${first}-${last}`);
  });
  grid.select(parseRanges(select));
  root.append(h('div', { class: 'panel' }, legend, h('div', { class: 'beside' }, element, h('div', {}, selectionBar, problem, list.element, pager.element))));

  /** @param {import('../types').Summary} run */
  function showChoice(run) {
    show(legend, states.map((s) => h('button', { class: 'legend ' + s, 'aria-pressed': String(state === s), onclick: () => choose(state === s ? undefined : s, select) },
      badge(s), ' ', number(run.partitions[s]))));
    show(selectionBar, select && [h('code', {}, select.length > 40 ? select.slice(0, 40) + '…' : select),
      h('button', { onclick: () => choose(state, '') }, 'Show all'), retryButton('Retry these', run, select)],
      repeated && h('button', { onclick: () => choose(state, select) }, 'Show all'));
  }

  /** @param {typeof state} newState @param {string} ranges */
  function choose(newState, ranges) {
    [state, select, repeated] = [newState, ranges, false];
    updateQuery({ state: state ?? '', select, repeated: '' });
    grid.select(parseRanges(select));
    showChoice(latest.run);
    pager.reset();
  }

  const reload = poll(signal, problem, async (pollSignal) => {
    const { run } = latest;
    if (index === latest.index && isTerminal(run.status)) return 500;
    const pinned = rows.length > 0 && list.inUse(); // rows do not move under the mouse
    const selection = pinned ? { partitions: rows.map((p) => p.index).join(',') } : { state, partitions: select, filter: repeated && repeatedFilter, next_token: pager.token };
    const reply = await read(runPath(run, 'partitions'), { ...selection, files: true, per_page: perPage }, pollSignal);
    await loadNodeNames(reply.data);
    pollSignal.throwIfAborted();
    rows = reply.data;
    if (!pinned) ({ index, next } = reply);
    list.fill(rows.map(row), 'No partition matches.');
    const total = pluralize(select ? countPartitions(select) : run.partitions[state ?? 'total'], 'partition');
    pager.update(next, repeated ? `The repeated ones of ${total}` : select && state ? `The ${state} ones of ${total}` : total);
    return undefined;
  });

  /** @param {Partition} p */
  function row(p) {
    return h('tr', { 'data-key': p.index },
      h('td', {}, h('button', { class: 'open', onclick: () => openDetails(latest, p.index, signal) }, p.index), h('span', { class: 'quiet' }, p.file ? ' ' + filesText(p.file) : p.row && ' ' + rowText(latest.run, p.row))),
      h('td', {}, badge(p.state), reason(p) && h('span', { class: 'why' }, reason(p))),
      h('td', { class: 'nowrap' }, p.started && p.ended ? duration(Date.parse(p.ended) - Date.parse(p.started)) : '–'),
      h('td', { title: p.node }, p.node ? oneLine(nodeNames.get(p.node) ?? p.node) : '–'), h('td', { 'data-label': 'attempt' }, p.attempt));
  }

  onKeys('f', 'show only failed partitions', () => choose(state === 'failed' ? undefined : 'failed', select), signal);
  if (query.has('partition')) openDetails(latest, Number(query.get('partition')), signal);
}
