// A run's progress, its obstacles, its regions, and its failures, grouped by message.
import { h, show } from '../element.js';
import { requireCapability } from '../permissions.js';
import { link } from '../router.js';
import { badge, barOrder, facts, partitionsLink, progress, time } from '../status.js';
import { countPartitions, pluralize, duration, number, isTerminal, rowText, size } from '../format.js';
import { openLog } from './log.js';
import { retryButton } from './run_actions.js';
import { head } from './run_head.js';

/** @typedef {import('../types').Summary} Summary */
/** @typedef {import('../element.js').Child} Child */

/** @param {import('../types').ViewContext} context */
export function view(context) {
  const { root, signal, query, params } = context;
  const content = h('div');
  void head(context, '', (run) => {
    const groups = run.failures ?? [];
    const failures = section('Failures', groups.map((g) => group(run, g, signal)));
    const errors = [run.error, run.conflict && (run.conflict.message ?? 'Outputs conflict.')].map((text) => text && h('p', { class: 'problem pre' }, text));
    if (query.get('only')) {
      show(content, errors, failures || h('p', {}, 'No partition has failed.'), link('/run/' + encodeURIComponent(params.run), 'Show everything'));
      return;
    }
    show(content, errors, facts(runFacts(run)), failures, section('Regions', (run.regions ?? []).map(region)),
      section('Notes', [...(run.waiting ?? []).map((w) => h('p', { class: 'note' }, w)), ...(run.warnings ?? []).map((w) => h('p', { class: 'note warning' }, w))]),
      section('Longest running', (run.slowest ?? []).map((p) => h('p', {}, partitionsLink(run, `Partition ${p.index}`, { partition: String(p.index) }), ', started ', time(p.started)))));
  });
  root.append(content);
}

/** @param {string} title @param {Child[]} items */
function section(title, items) { return items.length > 0 && h('section', { 'aria-label': title, 'data-key': title }, h('h2', {}, title), items); }

/** @param {Summary} run @param {import('../types').ErrorGroup} g @param {AbortSignal} signal */
function group(run, g, signal) {
  const first = Number.parseInt(g.partitions, 10), named = countPartitions(g.partitions);
  const exampleSource = g.example_partition === undefined ? 'one of them' : `partition ${g.example_partition}`;
  return h('article', { class: 'failure', 'data-key': `${g.message} ${g.example_partition}` },
    h('h3', {}, `${pluralize(g.count, 'partition')}: `, h('span', { class: 'pre' }, g.message),
      g.exit_code !== undefined && !g.message.includes('exit code') && h('span', { class: 'quiet' }, ` (exit code ${g.exit_code})`)),
    g.row && h('p', { class: 'quiet' }, `Partition ${first}: ` + rowText(g.row)),
    g.inputs && h('p', { class: 'quiet' }, 'Input: ', g.inputs.map((x) => x.path + (x.more ? ` (and ${number(x.more)} more)` : '')).join(', '),
      g.count > g.inputs.length && ', …'),
    g.example && [g.count > 1 && h('small', { class: 'quiet' }, `The end of stderr of ${exampleSource}:`), h('pre', { tabindex: 0 }, g.example)],
    named < g.count && h('p', { class: 'quiet' }, `The group names ${number(named)} of them. "Retry failed" takes all.`),
    named > 0 && h('p', { class: 'actions' }, retryButton(g.count === 1 ? 'Retry it' : 'Retry these', run, g.partitions, { class: 'main' }),
      h('button', { onclick: () => openLog(run, first, true, signal), ...requireCapability('read-outputs') }, `Log of partition ${first}`),
      partitionsLink(run, g.count === 1 ? 'Show it' : 'Show them', { select: g.partitions })));
}

/** @param {import('../types').Region} r */
function region(r) {
  const problem = r.problem || r.silent_since && ['last heard from ', time(r.silent_since)];
  return h('div', { class: 'lane', 'data-key': r.name },
    h('span', {}, badge(r.given_up || r.silent_since ? 'down' : 'ready', r.name), r.home && h('span', { class: 'quiet' }, 'home')),
    h('div', {}, progress(r.partitions), problem && h('span', { class: 'why' }, problem)));
}

/** @param {Summary} run @returns {[string, Child][]} */
function runFacts(run) {
  const active = !isTerminal(run.status);
  return [
    ['Partitions', run.partitions.total > 0 && barOrder.filter((s) => run.partitions[s]).map((s) => partitionsLink(run, badge(s, `${number(run.partitions[s])} ${s}`), { state: s }))],
    ['Submitted', time(run.submitted)],
    ['Took', run.started && run.ended && duration(Date.parse(run.ended) - Date.parse(run.started))],
    ['Rate', active && run.rate > 0 && `${run.rate < 10 ? run.rate.toFixed(1) : number(Math.round(run.rate))} partitions a second`],
    ['Ends in', active && (run.eta_high === run.eta_low ? run.eta_low : `${run.eta_low} to ${run.eta_high}`)],
    ['Input', run.bytes && size(run.bytes)],
    ['Parameters', run.parameters?.map((p) => `${p.name}=${p.value}`).join(' ')],
    ['Reduce', run.reduce && partitionsLink(run, badge(run.reduce.state), { partition: String(run.reduce.index) })],
    ['Backups', run.backups && pluralize(run.backups, 'slow partition') + ' with a second attempt'],
    ['Unreachable', run.unreached && pluralize(run.unreached, 'output')],
    ['Published', run.published && h('code', {}, run.published)],
    ['Result', run.result_sha && h('code', { title: run.result_sha }, run.result_sha.slice(0, 16) + '…')],
  ];
}
