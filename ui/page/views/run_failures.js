// The failures of a run: a card for each cause.
import { h, show } from '../element.js';
import { requireCapability } from '../permissions.js';
import { read, runPath } from '../request.js';
import { partitionsLink } from '../status.js';
import { countPartitions, filesText, isTerminal, pluralize, number, parseRanges, rowText, terminalLines } from '../format.js';
import { openLog } from './log.js';
import { reason } from './partition_details.js';
import { retryButton } from './run_actions.js';

/** @typedef {import('../types').Summary} Summary */
/** @typedef {import('../types').ErrorGroup} ErrorGroup */

/** How many items a card names, like the agent does for files. */
const maxItems = 5;

/** Returns the section of the failures, and the function that updates it. @param {AbortSignal} signal */
export function failures(signal) {
  const element = h('section', { 'aria-label': 'Failures' });
  /** The rows of failed partitions. Empty while they are read. @type {Map<number, string>} */
  const rows = new Map();

  /** @param {Summary} run */
  function update(run) {
    const groups = (run.failures ?? []).toSorted((a, b) => b.count - a.count);
    const unread = groups.flatMap((g) => g.row && g.count > 1 ? firstPartitions(g) : []).filter((p) => !rows.has(p));
    for (const p of unread) rows.set(p, '');
    if (unread.length) {
      read(runPath(run, 'partitions'), { partitions: unread.join(',') }, signal).then(({ data }) => {
        for (const p of data) rows.set(p.index, rowText(run, p.row));
        update(run);
      }, () => unread.forEach((p) => rows.delete(p))); // the next update tries again
    }
    const known = new Set(element.querySelectorAll('pre'));
    const { failed } = run.partitions, others = groups.reduce((sum, g) => sum + g.count, -failed);
    show(element, groups.length > 0 && h('h2', {}, failed ? 'Failures' : 'Failed attempts'),
      failed > 0 && others > 0 && h('p', { class: 'quiet' }, `${pluralize(failed, 'partition')} with no attempt left, and ${number(others)} with a failed attempt that ${isTerminal(run.status) ? 'was not the last' : 'is being retried'}.`),
      groups.map((g) => card(run, g, items(run, g, rows), signal)), run.reduce?.state === 'failed' && reduceCard(run, run.reduce, signal));
    for (const stderr of element.querySelectorAll('pre')) if (!known.has(stderr)) stderr.scrollTop = stderr.scrollHeight;
  }
  return { element, update };
}

/** @param {ErrorGroup} g */
function firstPartitions(g) {
  return parseRanges(g.partitions).slice(0, maxItems)
    .flatMap(({ first, last }) => Array.from({ length: Math.min(last - first + 1, maxItems) }, (_, i) => first + i)).slice(0, maxItems);
}

/** Names the first partitions of a group by their files or rows. @param {Summary} run @param {ErrorGroup} g @param {Map<number, string>} rows */
function items(run, g, rows) {
  return firstPartitions(g).map((partition, i) => {
    const input = g.inputs?.find((x) => x.partition === partition);
    const name = input ? filesText(input) : rows.get(partition) || i === 0 && g.row && rowText(run, g.row);
    return { partition, name: name || `partition ${partition}` };
  });
}

/** @param {Summary} run @param {ErrorGroup} g @param {ReturnType<typeof items>} named @param {AbortSignal} signal */
function card(run, g, named, signal) {
  const example = g.example_partition ?? named[0]?.partition, listed = countPartitions(g.partitions);
  const exited = g.message.includes('exit code'), stderr = terminalLines(g.example ?? '').join('\n');
  // After a timeout or a kill, the last line of stderr is not the cause.
  const cause = exited && terminalLines(g.cause ?? '').join(' ');
  return h('article', { class: 'failure', 'data-key': `${g.message} ${g.example_partition}` },
    h('h3', { class: 'pre' }, cause || g.message),
    h('p', { class: 'quiet' }, pluralize(g.count, 'partition'), cause && ' · ' + g.message, g.exit_code !== undefined && !exited && ` · exit code ${g.exit_code}`),
    named.length > 0 && h('ul', { class: 'items' }, named.map((x) => h('li', {}, partitionsLink(run, x.name, { partition: String(x.partition) }))),
      g.count > named.length && h('li', { class: 'quiet' }, `and ${number(g.count - named.length)} more`)),
    stderr && stderr !== cause && [h('small', { class: 'quiet' }, `The end of stderr of ${g.example_partition === undefined ? 'one of them' : 'partition ' + example}`), h('pre', { tabindex: 0 }, stderr)],
    listed < g.count && h('p', { class: 'quiet' }, `The group names ${number(listed)} of them. "Retry failed" takes all.`),
    listed > 0 && h('p', { class: 'actions' }, retryButton(g.count === 1 ? 'Retry it' : 'Retry these', run, g.partitions, { class: 'main' }),
      h('button', { onclick: () => openLog(run, example, true, signal), ...requireCapability('read-outputs') }, `Log of partition ${example}`),
      g.count > 1 && partitionsLink(run, 'Show them', { select: g.partitions })));
}

/** @param {Summary} run @param {import('../types').Partition} reduce @param {AbortSignal} signal */
function reduceCard(run, reduce, signal) {
  return h('article', { class: 'failure', 'data-key': 'reduce' }, h('h2', {}, 'The reduce has failed'), h('p', { class: 'quiet' }, reason(reduce)),
    h('p', { class: 'actions' }, retryButton('Retry it', run, '', { class: 'main' }),
      h('button', { onclick: () => openLog(run, reduce.index, true, signal), ...requireCapability('read-outputs') }, 'Log of the reduce')));
}
