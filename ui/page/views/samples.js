// The samples of a pipeline, as a grid of stages and samples. A cell leads to its log.
import { h, show } from '../element.js';
import { Pager } from '../list.js';
import { poll } from '../poll.js';
import { read, runPath } from '../request.js';
import { link, updateQuery } from '../router.js';
import { runLink } from '../status.js';
import { filesText, isTerminal, pluralize, shapes } from '../format.js';

/** @typedef {import('../types').Partition} Partition */
/** @typedef {import('../types').RunStub} RunStub */

const perPage = 40;
/** @type {Record<string, string>} */
const marks = { ...shapes, skipped: '–' };

/** Returns a section that is hidden unless the run is one of several stages. @param {import('../types').ViewContext} context @param {{ run: import('../types').Summary }} latest */
export function sampleGrid({ query, signal }, latest) {
  let onlyFailed = query.has('failed_samples');
  const problem = h('div'), tools = h('p', { class: 'tools' }), content = h('div'), pager = new Pager(query, 'samples', () => reload());
  const section = h('section', { class: 'panel', 'aria-label': 'Samples', hidden: true }, h('h2', {}, 'Samples'), tools, problem, content, pager.element);

  function toggle() {
    onlyFailed = !onlyFailed;
    updateQuery({ failed_samples: onlyFailed ? 'true' : '' });
    pager.reset();
  }

  const reload = poll(signal, problem, async (pollSignal) => {
    const { stages: ids } = latest.run;
    section.hidden = !ids;
    if (!ids) return 1000;
    const found = /** @type {RunStub[]} */ ((await read('/jobs', { ids: ids.join(',') }, pollSignal)).data);
    const stages = ids.flatMap((id) => found.filter((run) => run.id === id)), total = Math.max(...stages.map((run) => run.partitions.total));
    const from = Number(pager.token) || 0, failed = stages.reduce((n, run) => n + run.partitions.failed, 0);
    const numbers = onlyFailed ? await failedSamples(stages, from, pollSignal) : Array.from({ length: Math.min(perPage + 1, total - from) }, (_, i) => from + i);
    const shown = numbers.slice(0, perPage);
    const cells = await Promise.all(stages.map((run) => partitionsOf(run, { partitions: shown.join(','), files: true }, pollSignal)));
    show(tools, (failed > 0 || onlyFailed) && h('button', { 'aria-pressed': String(onlyFailed), onclick: toggle }, 'Only failed samples'));
    show(content, grid(stages, shown, cells));
    pager.update(String(numbers[perPage] ?? ''), pluralize(total, 'sample') + (failed ? `, ${pluralize(failed, 'failure')}` : ''));
    return stages.every((run) => isTerminal(run.status)) ? 3000 : 1000;
  });
  return section;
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
    return p?.row ? p.row[Object.keys(p.row)[0]] : p?.file ? filesText(p.file) : String(n);
  });
  return h('div', { class: 'slices', tabindex: 0, role: 'group', 'aria-label': 'Grid of samples' }, h('table', {},
    h('thead', {}, h('tr', {}, h('td', {}), names.map((name) => h('th', { scope: 'col', title: name }, h('span', {}, name))))),
    h('tbody', {}, stages.map((run, row) => h('tr', {}, h('th', { scope: 'row' }, runLink(run, run.name)),
      numbers.map((n, i) => cell(run, names[i], cells[row].find((p) => p.index === n))))))));
}

/** @param {RunStub} run @param {string} sample @param {Partition} [p] */
function cell(run, sample, p) {
  const state = p?.skipped ? 'skipped' : p?.state ?? 'pending', text = `${run.name} ${sample} ${state}`;
  return h('td', { class: state, 'aria-label': text, title: [text, p?.reason].filter(Boolean).join(': ') }, p && (p.attempt > 0 || state === 'reused')
    ? link('/run/' + encodeURIComponent(run.id), marks[state], '', { log: String(p.index), stream: state === 'failed' ? 'stderr' : '' }) : marks[state]);
}
