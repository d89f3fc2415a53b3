// The top of every view of a run: its state, its actions, and the way to its other views.
import { h, show } from '../element.js';
import { poll } from '../poll.js';
import { onKeys } from '../keys.js';
import { read, runPath } from '../request.js';
import { requireCapability } from '../permissions.js';
import { currentURL, navigate, href } from '../router.js';
import { paramsTag, progress } from '../status.js';
import { isTerminal } from '../format.js';
import { openFirstLog, openLog } from './log.js';
import { runActions } from './run_actions.js';
import { runBadge } from './run_row.js';

/** @typedef {import('../types').Summary} Summary */

/** @type {[string, string, string][]} */
const views = [['', 'Overview', '1'], ['/partitions', 'Partitions', '2'], ['/timeline', 'Timeline', '3'], ['/results', 'Results', '4']];

/** @param {import('../types').Job | undefined} job @returns {import('../types').Typed | undefined} */
function parseTyped(job) {
  try {
    const typed = JSON.parse(job?.meta?.agent_run ?? '');
    return typed.constructor === Object ? typed : undefined;
  } catch { // not a job of `agent run`
    return undefined;
  }
}

/**
 * Shows the head of a run and keeps it up to date. It resolves with the first summary, to an object that always has the
 * latest one and its index.
 * @param {import('../types').ViewContext} place @param {string} activeTab @param {(run: Summary) => void} [onSummary] Gets each summary.
 * @returns {Promise<{ run: Summary, index: string }>}
 */
export function head({ root, params, query, signal }, activeTab, onSummary) {
  const base = '/run/' + encodeURIComponent(params.run);
  const title = h('h1', {}, params.run), state = h('div', { class: 'state' }), actions = h('div', { class: 'actions' }), problem = h('div');
  root.append(h('div', { class: 'head' }, title, actions), state, problem, h('nav', { 'aria-label': 'Views of the run', class: 'tabs' },
    views.map(([path, name]) => h('a', { href: href(base + path), 'aria-current': path === activeTab && 'page' }, name))));
  for (const [path, name, key] of views) onKeys(key, name.toLowerCase() + ' of the run', () => navigate(href(base + path)), signal);
  onKeys('l', 'show logs, failed ones first', () => document.getElementById('logs')?.click(), signal);
  onKeys('r', 'retry the failed partitions', () => document.getElementById('retry')?.click(), signal);
  if (activeTab !== '/partitions') onKeys('f', 'show only the failures', () => navigate(href(base, { only: query.get('only') ? '' : 'failed' })), signal);

  /** @type {{ run: Summary, index: string } | undefined} */
  let latest;
  return new Promise((resolve) => poll(signal, problem, async (pollSignal) => {
    // A job's name means its latest run. The view stays with that one.
    const { data, index } = await read(runPath(latest?.run ?? { id: params.run }, 'summary'), {}, pollSignal).catch(async (error) => {
      const isReplaced = latest && error.status === 404 && await read(runPath({ id: params.run }, 'summary'), {}, pollSignal);
      if (isReplaced) navigate(currentURL());
      throw error;
    });
    const run = /** @type {Summary} */ (data);
    run.job = latest ? latest.run.job : (await read(runPath(run), {}, pollSignal)).data.job;
    run.typed = parseTyped(run.job);
    show(title, run.typed?.title ? [run.typed.title, ' ', h('span', { class: 'tag' }, run.id)] : run.id);
    document.title = (run.typed?.title || run.id) + ' · Sheaf';
    show(state, runBadge(run), paramsTag(run), progress(run.partitions));
    show(actions, run.partitions.total > 0 && h('button', { id: 'logs', onclick: () => openFirstLog(run, signal), ...requireCapability('read-outputs') }, 'Logs'), runActions(run));
    if (!latest && query.has('log')) { // after the view's own panels, so that it is on top
      setTimeout(() => signal.aborted || openLog(run, Number(query.get('log')), query.get('stream') === 'stderr', signal));
    }
    latest = Object.assign(latest ?? {}, { run, index });
    resolve(latest);
    onSummary?.(run);
    return isTerminal(run.status) ? undefined : 1000;
  }));
}
