// The story of a partition: the reasons for its state, its attempts, its inputs and the origin of its output.
import { command, copyButton } from '../command.js';
import { openPanel } from '../dialog.js';
import { h, show } from '../element.js';
import { follow } from '../follow.js';
import { read, runPath } from '../request.js';
import { lacks, may, needs } from '../rights.js';
import { atomList, badge, facts, partitionsLink, time } from '../status.js';
import { counted, duration, oneLine, size } from '../words.js';
import { openLog } from './log.js';
import { retryButton } from './run_actions.js';

/** @typedef {import('../types').Partition} Partition */

/** @param {Partition} p */
export function reason(p) {
  const code = p.exit_code ? `exit code ${p.exit_code}` : '';
  return p.reason && p.reason !== 'exit' ? p.reason + (code && ` (${code})`) : code;
}

/** @param {{ run: import('../types').Summary }} latest @param {number} n @param {AbortSignal} view */
export function openStory(latest, n, view) {
  const problem = h('div'), top = h('div', {}, h('p', { class: 'quiet' }, 'Loading…')), attempts = h('div'), inputs = h('div'), inputsProblem = h('div');
  const { signal } = openPanel({ title: `Partition ${n}`, kind: 'drawer', address: { partition: String(n) }, view }, problem, top, attempts, inputs, inputsProblem);
  const path = `/partition/${encodeURIComponent(latest.run.id)}/${n}`;

  let seen = '';
  follow(signal, problem, async (reading) => {
    const { run } = latest, p = /** @type {Partition} */ ((await read(path, {}, reading)).data);
    const now = JSON.stringify([p, run.status]);
    if (now === seen) return;
    const why = /** @type {import('../types').Explanation} */ ((await read(runPath(run, 'explain'), { partition: n }, reading)).data);
    show(top, h('p', {}, badge(p.state), h('span', { class: 'pre' }, ' ' + reason(p))),
      h('p', { class: 'actions' }, h('button', { class: 'main', onclick: () => openLog(run, n, p.state === 'failed', view), ...needs('read-outputs') }, 'Log'),
        (p.state === 'failed' || p.state === 'cancelled') && retryButton('Retry it', run, String(n)), copyButton(() => command('job explain', [`${run.id}/${n}`]))),
      facts([...Object.entries(p.row ?? {}), ['Peak memory', p.peak_memory_bytes && size(p.peak_memory_bytes)], ['CPU time', p.cpu_ms && duration(p.cpu_ms)],
        ['Output made by', p.made_by && partitionsLink({ id: p.made_by.run }, `partition ${p.made_by.partition} of ${p.made_by.run}`, { partition: String(p.made_by.partition) })],
        ['Output digest', p.output_digest && h('code', { title: p.output_digest }, p.output_digest.slice(0, 16) + '…')]]),
      why.reasons.length > 0 && h('ul', { class: 'note' }, why.reasons.map((r) => h('li', {}, r.what, r.name && ` (${oneLine(r.name)})`))));
    const { tries, silent_nodes: silent } = (await read(path + '/tries', {}, reading)).data;
    show(attempts, h('h3', {}, counted(tries.length, 'ended attempt')), tries.map(attempt),
      silent && h('p', { class: 'note warning' }, `${counted(silent, 'node')} did not answer. Attempts there are missing.`));
    seen = now;
  });

  if (!may('read-outputs')) {
    show(inputs, h('h3', {}, 'Inputs'), h('p', { class: 'quiet' }, lacks('read-outputs')));
    return;
  }
  follow(signal, inputsProblem, async (reading) => {
    const { atoms, total, bytes } = (await read(path + '/inputs', {}, reading)).data;
    show(inputs, total > 0 && [h('h3', {}, counted(total, 'input'), bytes > 0 && ', ' + size(bytes)), atomList(atoms, total)]);
    return Infinity;
  });
}

/** @param {import('../types').Try} t */
function attempt(t) {
  return h('article', { class: 'attempt', 'data-key': t.attempt },
    h('p', {}, `${t.attempt}. `, badge(t.outcome), ` ${duration(t.duration_ms)} on ${oneLine(t.node_name || t.node)}, `, time(t.started), t.reason && h('span', { class: 'pre' }, ': ' + t.reason)),
    t.stderr && h('pre', { tabindex: 0 }, t.stderr));
}
