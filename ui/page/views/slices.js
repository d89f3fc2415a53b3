// The slices of a pipeline, as a grid of jobs and days.
import { h, show } from '../element.js';
import { poll } from '../poll.js';
import { read } from '../request.js';
import { runLink, standingLink } from '../status.js';
import { pluralize } from '../format.js';
import { offerRepair } from './slice_actions.js';

/** @typedef {import('../types').Standing} Standing */
/** @typedef {import('../types').Slice} Slice */

const maxJobs = 12, maxColumns = 400, maxListed = 20, dayMs = 86_400_000;
/** @type {Record<string, string>} */
const marks = { done: '✓', failed: '✕', blocked: '!', cancelled: '⊘', running: '▸', waiting: '…', skipped: '–', missing: '?', unscheduled: '' };
const brokenStates = ['failed', 'blocked', 'cancelled'];

/** @param {Record<string, string>} params */
function label(params) { return Object.keys(params).sort().map((name) => `${name}=${params[name]}`).join(' '); }

/** Reads a job and those around it, each after the jobs that it reads. @param {string} name @param {AbortSignal} signal */
async function readPipeline(name, signal) {
  const seen = new Set(), jobs = /** @type {Standing[]} */ ([]);
  async function visit(/** @type {string} */ job) {
    if (seen.has(job) || seen.size >= maxJobs) return;
    seen.add(job);
    const reply = await read('/standing/' + encodeURIComponent(job), { all: true }, signal).catch((error) => {
      if (job === name) throw error; // another one may be no standing job
    });
    for (const above of reply?.data.reads ?? []) await visit(above);
    if (reply) jobs.push(reply.data);
  }
  await visit(name);
  for (const job of jobs) for (const follower of job.followers ?? []) await visit(follower);
  return jobs.filter((job) => job.slices?.length);
}

/** Returns the values of all slices, the newest first, with the days that lie between them. @param {Standing[]} jobs */
function columns(jobs) {
  const all = new Map(jobs.flatMap((job) => job.slices ?? []).map((s) => [label(s.params), s.params]));
  const days = [...all.keys()].filter((text) => /^[\w-]+=\d{4}-\d\d-\d\d$/.test(text)).sort();
  const [name, first] = days[0]?.split('=') ?? [], last = Date.parse(days.at(-1)?.split('=')[1] ?? '');
  for (let t = last; t > Math.max(Date.parse(first), last - maxColumns * dayMs); t -= dayMs) {
    const params = { [name]: new Date(t).toISOString().slice(0, 10) };
    all.set(label(params), params);
  }
  return [...all].sort(([a], [b]) => a < b ? 1 : -1).slice(0, maxColumns);
}

/**
 * Returns a test of whether a job should have a slice: its values have the names of the job's own, the job's schedule gives them, and they
 * are not before all slices of the job and of those that it reads.
 * @param {Standing} job @param {Standing[]} jobs
 */
function expectation({ name, reads, slices = [], scheduled_dates: dates }, jobs) {
  const [first = ''] = jobs.filter((x) => x.name === name || reads?.includes(x.name)).flatMap((x) => x.slices ?? []).map((s) => label(s.params)).sort();
  const names = (/** @type {Record<string, string>} */ params) => Object.keys(params).sort().join(' ');
  const ownNames = new Set(slices.map((s) => names(s.params))), ownDates = new Set(dates);
  return (/** @type {Record<string, string>} */ params) => ownNames.has(names(params)) && label(params) >= first
    && (!dates || Object.values(params).some((value) => ownDates.has(value)));
}

/** @param {Standing} job @param {Record<string, string>} params @param {Slice | undefined} slice @param {boolean} isExpected */
function cell(job, params, slice, isExpected) {
  const state = slice?.state ?? (isExpected ? 'missing' : 'unscheduled'), text = `${job.name} ${label(params)} ${state}`;
  return h('td', { class: state, 'aria-label': text, title: [text, slice?.reason, slice?.outdated && 'outdated'].filter(Boolean).join(': ') },
    state === 'missing' || brokenStates.includes(state) ? h('button', { onclick: () => offerRepair(job, params, text, slice) }, marks[state])
      : slice?.run ? runLink({ id: slice.run, namespace: job.namespace }, marks[state]) : marks[state]);
}

/** @param {Standing[]} jobs */
function grid(jobs) {
  const all = columns(jobs);
  return h('div', { class: 'slices', tabindex: 0, role: 'group', 'aria-label': 'Grid of slices' }, h('table', {},
    h('thead', {}, h('tr', {}, h('td', {}), all.map(([values, params]) => h('th', { scope: 'col', title: values }, h('span', {}, Object.values(params).map((v) => v === v.trim() ? v : JSON.stringify(v)).join(' ')))))),
    h('tbody', {}, jobs.map((job) => {
      const byValues = new Map(job.slices?.map((s) => [label(s.params), s])), isExpected = expectation(job, jobs);
      return h('tr', {}, h('th', { scope: 'row' }, standingLink(job)), all.map(([values, params]) => cell(job, params, byValues.get(values), isExpected(params))));
    }))));
}

/** @param {string} name @param {AbortSignal} signal */
export function sliceGrid(name, signal) {
  const problem = h('div'), content = h('div');
  const section = h('section', { class: 'panel', 'aria-label': 'Slices', hidden: true }, h('h2', {}, 'Slices'), problem, content);
  poll(signal, problem, async (pollSignal) => {
    const jobs = await readPipeline(name, pollSignal), own = jobs.find((job) => job.name === name);
    const broken = own?.slices?.filter((s) => brokenStates.includes(s.state)).toReversed() ?? [];
    const known = new Set(own?.slices?.map((s) => label(s.params))), isExpected = own && expectation(own, jobs);
    const missing = columns(jobs).filter(([values, params]) => !known.has(values) && isExpected?.(params)).length;
    section.hidden = !own;
    show(content, own && [h('p', { class: 'quiet' }, `${pluralize((own.slices?.length ?? 0) + missing, 'slice')}, ${(own.not_done ?? 0) + missing} not done`), grid(jobs),
      h('p', { class: 'scale quiet' }, Object.entries(marks).map(([state, mark]) => mark && h('span', {}, `${mark} ${state}`))),
      h('ul', {}, broken.slice(0, maxListed).map((s) => h('li', {}, `${label(s.params)} ${s.state}`, s.reason && ': ' + s.reason)))]);
    return 3000;
  });
  return section;
}
