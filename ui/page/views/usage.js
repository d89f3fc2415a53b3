// What each namespace uses now against its quota, and what it has used.
import { columnChart, meter } from '../chart.js';
import { command, copyButton } from '../command.js';
import { h, show } from '../element.js';
import { table } from '../list.js';
import { poll } from '../poll.js';
import { read } from '../request.js';
import { link, updateQuery } from '../router.js';
import { setting } from '../session.js';
import { figures, panel } from '../status.js';
import { amount, duration, hours, number, parseBytes, reserved, size } from '../format.js';

/** @typedef {import('../types').UsageSum} UsageSum */

/** The periods to choose from, in days. */
const periods = [1, 7, 30, 90];
/** Milliseconds between reads of the sums, and how many submitters are listed. */
const slowInterval = 10_000, maxSubmitters = 50;
const sumColumns = ['Runs', 'CPU time', 'Core-hours', 'GiB-hours', 'Device-hours', 'Stored'];

/** @param {import('../types').ViewContext} context */
export function view({ root, query, signal }) {
  let days = periods.find((n) => n + 'd' === query.get('since')) ?? 30;
  const namespace = setting('namespace') || 'default';
  const choice = h('span', { class: 'choice', role: 'group', 'aria-label': 'Period' }), total = h('div'), problem = h('div'), quotaProblem = h('div'), more = h('p', { class: 'quiet' });
  const quotas = table('Use and quota', ['Namespace', 'Cores', 'Memory', 'Devices', 'Stored']);
  const namespaces = table('Usage by namespace', ['Namespace', ...sumColumns]), submitters = table('Usage by submitter', ['Submitter', ...sumColumns]);
  root.append(h('div', { class: 'head' }, h('h1', {}, 'Usage'), h('div', { class: 'tools' }, choice, copyButton(() => command('usage', ['-namespace', namespace, '-by', 'namespace', '-since', days + 'd'], '')))),
    problem, total, panel('By namespace', namespaces.element), panel('In use now, and quotas', quotaProblem, quotas.element), panel('By submitter', submitters.element, more));

  const reload = poll(signal, problem, async (pollSignal) => {
    show(choice, periods.map((n) => h('button', { 'aria-pressed': String(n === days), onclick: () => { days = n; updateQuery({ since: n + 'd' }); reload(); } }, n === 1 ? 'today' : n + ' days')));
    const [byDay, byNamespace, bySubmitter] = await Promise.all(['day', 'namespace', 'submitter'].map(async (by) =>
      /** @type {UsageSum[]} */ ((await read('/usage', { by, since: days + 'd', namespace }, pollSignal)).data).sort((a, b) => b.millicore_ms - a.millicore_ms)));
    show(total, overview(byDay, days));
    namespaces.fill(byNamespace.map((x) => sumRow(x, jobsLink(x.namespace ?? ''))), 'Nothing ran in this period.');
    submitters.fill(bySubmitter.slice(0, maxSubmitters).map((x) => sumRow(x, x.submitter)), 'Nothing ran in this period.');
    show(more, bySubmitter.length > maxSubmitters && `The largest ${maxSubmitters} of ${number(bySubmitter.length)}.`);
    return slowInterval;
  });
  poll(signal, quotaProblem, async (pollSignal) => quotas.fill(/** @type {import('../types').Quota[]} */ ((await read('/quotas', { namespace: '' }, pollSignal)).data)
    .filter((q) => namespace === '*' || q.namespace === namespace).map(quotaRow), 'You may read no namespace.'));
}

/** @param {string} namespace */
function jobsLink(namespace) { return link('/', namespace, '', { namespace }); }

/** @param {UsageSum[]} byDay @param {number} days */
function overview(byDay, days) {
  const sum = (/** @type {(x: UsageSum) => number} */ value) => byDay.reduce((n, x) => n + value(x), 0);
  const columns = Array.from({ length: days }, (_, i) => {
    const title = new Date(Date.now() - (days - 1 - i) * 86400e3).toISOString().slice(0, 10), day = byDay.find((x) => x.day === title);
    return { title, value: day ? reserved(day).cores : 0 };
  });
  return panel(days === 1 ? 'Today (UTC)' : `The last ${days} days`,
    figures([['Runs', number(sum((x) => x.runs))], ['CPU time', duration(sum((x) => x.cpu_ms))], ['Core-hours', hours(sum((x) => reserved(x).cores))],
      ['GiB-hours', hours(sum((x) => reserved(x).memory))], ['Device-hours', hours(sum((x) => reserved(x).devices))]]),
    days > 1 && columnChart({ label: 'Reserved core-hours of each day', columns, format: hours }, columns[0].title, 'today (UTC)'));
}

/** @param {UsageSum} x @param {import('../element.js').Child} name */
function sumRow(x, name) {
  const { cores, memory, devices } = reserved(x);
  const cells = [number(x.runs), duration(x.cpu_ms), hours(cores), hours(memory), hours(devices), size(x.stored_bytes)];
  return h('tr', { 'data-key': x.namespace ?? x.submitter }, h('td', { class: 'broad' }, name), cells.map((text, i) => h('td', { class: 'nowrap', 'data-label': sumColumns[i] }, text)));
}

/** @param {import('../types').Quota} quota */
function quotaRow({ namespace, used, limit, guarantee, warnings }) {
  /** @param {number} n @param {number | undefined} max @param {number | undefined} guaranteed @param {(n: number) => string} format */
  const use = (n, max, guaranteed, format) => [max === undefined ? format(n) : meter(n, max, `${format(n)} of ${format(max)}`),
    guaranteed ? h('small', { class: 'quiet' }, format(guaranteed) + ' guaranteed') : null];
  const bytes = (/** @type {'memory' | 'stored'} */ name) => use(parseBytes(used[name] ?? '0'), limit[name] === undefined ? undefined : parseBytes(limit[name]), 0, size);
  const kinds = Object.keys({ ...used.devices, ...limit.devices, ...guarantee.devices });
  return h('tr', { 'data-key': namespace }, h('td', { class: 'broad' }, jobsLink(namespace), warnings?.map((w) => h('span', { class: 'why waits', title: w }, w))),
    h('td', { 'data-label': 'Cores' }, use(used.cores ?? 0, limit.cores, guarantee.cores, amount)), h('td', { 'data-label': 'Memory' }, bytes('memory')),
    h('td', {}, kinds.map((kind) => h('div', {}, h('small', { class: 'quiet' }, kind), use(used.devices?.[kind] ?? 0, limit.devices?.[kind], guarantee.devices?.[kind], number)))),
    h('td', { 'data-label': 'Stored' }, bytes('stored')));
}
