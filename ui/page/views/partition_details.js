// The details of a partition: the reasons for its state, its attempts, its inputs and the origin of its output.
import { command, copyButton } from '../command.js';
import { openPanel } from '../dialog.js';
import { h, show } from '../element.js';
import { poll } from '../poll.js';
import { read, runPath } from '../request.js';
import { missingCapabilityMessage, hasCapability, requireCapability } from '../permissions.js';
import { atomList, badge, facts, partitionsLink, time } from '../status.js';
import { pluralize, duration, oneLine, size, rowEntries, terminalLines } from '../format.js';
import { openLog } from './log.js';
import { retryButton } from './run_actions.js';

/** @typedef {import('../types').Partition} Partition */

/** @param {Partition} p */
export function reason(p) {
  const code = p.exit_code ? `exit code ${p.exit_code}` : '';
  return p.reason && p.reason !== 'exit' ? p.reason + (code && ` (${code})`) : code;
}

/** @param {{ run: import('../types').Summary }} latest @param {number} n @param {AbortSignal} view */
export function openDetails(latest, n, view) {
  const problem = h('div'), top = h('div', {}, h('p', { class: 'quiet' }, 'Loading…')), reasons = h('div'), attempts = h('div'), inputs = h('div'), inputsProblem = h('div');
  const { signal } = openPanel({ title: `Partition ${n}`, kind: 'drawer', address: { partition: String(n) }, view }, problem, top, reasons, attempts, inputs, inputsProblem);
  const path = `/partition/${encodeURIComponent(latest.run.id)}/${n}`;

  let seen = '';
  poll(signal, problem, async (pollSignal) => {
    const { run } = latest, p = /** @type {Partition} */ ((await read(path, {}, pollSignal)).data);
    const snapshot = JSON.stringify([p, run.status]);
    if (snapshot === seen) return;
    const explanation = /** @type {import('../types').Explanation} */ ((await read(runPath(run, 'explain'), { partition: n }, pollSignal)).data);
    show(top, h('p', {}, badge(p.state), h('span', { class: 'pre' }, ' ' + reason(p))),
      h('p', { class: 'actions' }, h('button', { class: 'main', onclick: () => openLog(run, n, p.state === 'failed', view), ...requireCapability('read-outputs') }, 'Log'),
        (p.state === 'failed' || p.state === 'cancelled') && retryButton('Retry it', run, String(n)), copyButton(() => command('job explain', [`${run.id}/${n}`]))),
      facts([...rowEntries(run, p.row), ['Peak memory', p.peak_memory_bytes && size(p.peak_memory_bytes)], ['CPU time', p.cpu_ms && duration(p.cpu_ms)],
        ['Output made by', p.made_by && partitionsLink({ id: p.made_by.run }, `partition ${p.made_by.partition} of ${p.made_by.run}`, { partition: String(p.made_by.partition) })],
        ['Output digest', p.output_digest && h('code', { title: p.output_digest }, p.output_digest.slice(0, 16) + '…')]]));
    const { tries, silent_nodes: silent } = (await read(path + '/tries', {}, pollSignal)).data;
    // The list of attempts has how each one ended.
    const listed = /** @type {import('../types').Attempt[]} */ (tries).flatMap((t) => ['ended', 'exited', t.outcome].map((verb) => `attempt ${t.attempt} ${verb}`));
    const others = explanation.reasons.filter((r) => !listed.some((start) => r.what.startsWith(start)));
    show(reasons, others.length > 0 && h('ul', { class: 'note' }, others.map((r) => h('li', {}, r.what, r.name && ` (${oneLine(r.name)})`))));
    show(attempts, h('h3', {}, pluralize(tries.length, 'ended attempt')), tries.map(attempt),
      silent && h('p', { class: 'note warning' }, `${pluralize(silent, 'node')} did not answer. Attempts there are missing.`));
    seen = snapshot;
  });

  if (!hasCapability('read-outputs')) {
    show(inputs, h('h3', {}, 'Inputs'), h('p', { class: 'quiet' }, missingCapabilityMessage('read-outputs')));
    return;
  }
  poll(signal, inputsProblem, async (pollSignal) => {
    const { atoms, total, bytes } = (await read(path + '/inputs', {}, pollSignal)).data;
    show(inputs, total > 0 && [h('h3', {}, pluralize(total, 'input'), bytes > 0 && ', ' + size(bytes)), atomList(atoms, total)]);
    return Infinity;
  });
}

/** @param {import('../types').Attempt} t */
function attempt(t) {
  return h('article', { class: 'attempt', 'data-key': t.attempt },
    h('p', {}, `${t.attempt}. `, badge(t.outcome), ` ${duration(t.duration_ms)} on ${oneLine(t.node_name || t.node)}, `, time(t.started), t.reason && h('span', { class: 'pre' }, ': ' + terminalLines(t.reason).join('\n'))),
    t.stderr && h('pre', { tabindex: 0 }, terminalLines(t.stderr).join('\n')));
}
