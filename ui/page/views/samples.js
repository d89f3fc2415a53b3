// The samples of a pipeline, as a grid of stages and samples. A cell leads to its log, and a skipped one to that of the cause.
import { h, show } from '../element.js';
import { Pager } from '../list.js';
import { poll } from '../poll.js';
import { read, runPath } from '../request.js';
import { link, updateQuery } from '../router.js';
import { runLink } from '../status.js';
import { filesText, isTerminal, pluralize, shapes } from '../format.js';

/** @typedef {import('../types').Partition} Partition */
/** @typedef {import('../types').RunStub} RunStub */
/** @typedef {{ grid: HTMLElement, pager: Pager }} SetView */

const perPage = 40;
/** @type {Record<string, string>} */
const marks = { ...shapes, skipped: '–' };

/** Returns a section that is hidden unless the run is one of several stages. @param {import('../types').ViewContext} context @param {{ run: import('../types').Summary }} latest */
export function sampleGrid({ query, signal }, latest) {
  let onlyFailed = query.has('failed_samples');
  const problem = h('div'), tools = h('p', { class: 'tools' }), content = h('div');
  const section = h('section', { class: 'panel', 'aria-label': 'Samples', hidden: true }, h('h2', {}, 'Samples'), tools, problem, content);
  /** @type {SetView[]} One for each set of stages with the same partitions. */
  const views = [];

  function toggle() {
    onlyFailed = !onlyFailed;
    updateQuery({ failed_samples: onlyFailed ? 'true' : '' });
    for (const view of views) view.pager.reset();
  }

  const reload = poll(signal, problem, async (pollSignal) => {
    const { stages: ids, stage_sets: sets } = latest.run;
    section.hidden = !ids;
    if (!ids) return 1000;
    const found = /** @type {RunStub[]} */ ((await read('/jobs', { ids: ids.join(',') }, pollSignal)).data);
    await Promise.all((sets ?? [ids]).map((set, i) => {
      if (!views[i]) {
        views[i] = { grid: h('div'), pager: new Pager(query, i ? `samples${i + 1}` : 'samples', () => reload()) };
        content.append(views[i].grid, views[i].pager.element);
      }
      return showSet(views[i], set.flatMap((id) => found.filter((run) => run.id === id)), onlyFailed, sets ? 'row' : 'sample', pollSignal);
    }));
    const hasFailed = found.some((run) => run.partitions.failed > 0);
    show(tools, (hasFailed || onlyFailed) && h('button', { 'aria-pressed': String(onlyFailed), onclick: toggle }, 'Only failed samples'));
    return found.every((run) => isTerminal(run.status)) ? 3000 : 1000;
  });
  return section;
}

/** Shows one page of some stages that have the same partitions. @param {SetView} view @param {RunStub[]} stages @param {boolean} onlyFailed @param {string} noun @param {AbortSignal} signal */
async function showSet(view, stages, onlyFailed, noun, signal) {
  const total = Math.max(0, ...stages.map((run) => run.partitions.total)), from = Number(view.pager.token) || 0;
  const failed = stages.reduce((n, run) => n + run.partitions.failed, 0);
  const numbers = onlyFailed ? await failedSamples(stages, from, signal) : Array.from({ length: Math.min(perPage + 1, total - from) }, (_, i) => from + i);
  const shown = numbers.slice(0, perPage);
  const cells = await Promise.all(stages.map((run) => partitionsOf(run, { partitions: shown.join(','), files: true }, signal)));
  show(view.grid, grid(stages, shown, cells));
  view.pager.update(String(numbers[perPage] ?? ''), pluralize(total, noun) + (failed ? `, ${pluralize(failed, 'failure')}` : ''));
}

/** @param {RunStub} run @param {import('../request.js').Query} query @param {AbortSignal} signal @returns {Promise<Partition[]>} */
async function partitionsOf(run, query, signal) {
  return run.partitions.total && query.partitions ? (await read(runPath(run, 'partitions'), { ...query, per_page: perPage + 1 }, signal)).data : [];
}

/** Returns the first samples, from a number on, that have failed in some stage. @param {RunStub[]} stages @param {number} from @param {AbortSignal} signal */
async function failedSamples(stages, from, signal) {
  const lists = await Promise.all(stages.filter((run) => run.partitions.failed > 0)
    .map((run) => partitionsOf(run, { state: 'failed', partitions: `${from}-${run.partitions.total - 1}` }, signal)));
  return [...new Set(lists.flat().map((p) => p.index))].sort((a, b) => a - b);
}

/** @param {RunStub[]} stages @param {number[]} numbers @param {Partition[][]} cells Of each stage. */
function grid(stages, numbers, cells) {
  const names = numbers.map((n) => {
    const p = cells[0].find((x) => x.index === n);
    return p?.name || (p?.file ? filesText(p.file) : String(n));
  });
  return h('div', { class: 'slices', tabindex: 0, role: 'group', 'aria-label': 'Grid of samples' }, h('table', {},
    h('thead', {}, h('tr', {}, h('td', {}), names.map((name) => h('th', { scope: 'col', title: name }, h('span', {}, name))))),
    h('tbody', {}, stages.map((run, row) => h('tr', {}, h('th', { scope: 'row' }, runLink(run, run.name)),
      numbers.map((n, i) => cell(run, names[i], cells[row].find((p) => p.index === n))))))));
}

/** @param {RunStub} run @param {string} sample @param {Partition} [p] */
function cell(run, sample, p) {
  const state = p?.skipped ? 'skipped' : p?.state ?? 'pending', text = `${run.name} ${sample} ${state}`;
  const cause = p?.skipped_for, hasLog = p && (p.attempt > 0 || state === 'reused');
  const log = cause ?? (hasLog ? { run: run.id, partition: p.index } : undefined);
  return h('td', { class: state, 'aria-label': text, title: [text, p?.reason].filter(Boolean).join(': ') }, log
    ? link('/run/' + encodeURIComponent(log.run), marks[state], '', { log: String(log.partition), stream: cause || state === 'failed' ? 'stderr' : '' }) : marks[state]);
}
