// The actions that change a run.
import { actionButton } from '../action.js';
import { states, unpack } from '../cells.js';
import { command } from '../command.js';
import { h } from '../element.js';
import { pauseLock, requireCapability } from '../permissions.js';
import { read, runPath, send } from '../request.js';
import { navigate, href } from '../router.js';
import { countPartitions, pluralize, isTerminal, parseRanges } from '../format.js';

/** @typedef {import('../types').Summary} RunStub */
/** @typedef {import('../action.js').Action} Action */

/** Whether an `agent run` collects the outputs of a run. After -detach, the cluster finishes it alone. @param {RunStub} run */
export function needsCommand({ typed }) { return typed !== undefined && !typed.detached; }

/** `agent run` collects each partition once, so it would discard a retry. The flag is that of its summary. @param {RunStub} run */
export function rerunHint({ partitions }) { return `To retry, run the command again with ${partitions.failed && !partitions.cancelled ? '-only-failed' : '-resume'}.`; }

/** @param {RunStub} run */
export function runActions(run) {
  const retry = retryButton(run.partitions.failed || !run.partitions.cancelled ? 'Retry failed' : 'Retry cancelled', run, '', { id: 'retry' });
  if (isTerminal(run.status)) return [retry, againButton(run), actionButton('Delete', 'submit-jobs', () => remove(run))];
  return [retry, actionButton(run.held ? 'Resume' : 'Pause', 'submit-jobs', () => pause(run), { 'data-key': 'pause' }), actionButton('Stop', 'submit-jobs', () => stop(run))];
}

/** A retry reads the same data. A new run reads them as they are now. @param {RunStub} run */
function againButton({ id, name, started_by: standing, typed }) {
  const address = standing ? href('/standing/' + encodeURIComponent(name)) : href('/new', { from: id });
  return !typed && h('button', { 'data-key': 'again', onclick: () => navigate(address), ...requireCapability('submit-jobs') }, 'Run again…');
}

/**
 * Offers to run failed and cancelled partitions again.
 * @param {string} text @param {RunStub} run @param {string} ranges As in "3,7-9"; empty for all that failed.
 * @param {import('../element.js').Attributes} [attributes]
 */
export function retryButton(text, run, ranges, attributes) {
  const all = run.partitions.failed + run.partitions.cancelled;
  return (all > 0 || !ranges && run.reduce?.state === 'failed') && run.status !== 'merging' && run.status !== 'reducing' && actionButton(text, 'submit-jobs', async () => {
    const partitions = ranges && await retriable(run, ranges), count = all ? pluralize(ranges ? countPartitions(partitions) : all, 'partition') : 'The reduce';
    if (ranges && !partitions) throw new Error('None of these partitions has failed or was cancelled.');
    return {
      title: 'Retry', verb: 'Retry', done: 'Retrying ' + count.toLowerCase(),
      impact: `${count} of ${run.id} will run again. Only failed and cancelled ones do; all outputs stay.`,
      command: () => command('job retry', [...partitions ? ['-partition', partitions] : ['-failed'], run.id]),
      run: async (isRepeat) => isRepeat && (await read(runPath(run, 'summary'))).data.generation > run.generation
        || send('POST', runPath(run, 'retry'), { body: partitions ? { partitions } : { failed: true } }),
    };
  }, { ...attributes, ...needsCommand(run) && { disabled: true, title: rerunHint(run) } });
}

/** Returns the failed and cancelled partitions among some. @param {RunStub} run @param {string} partitions */
async function retriable(run, partitions) {
  const response = await send('GET', runPath(run, 'grid'), { query: { packed: true } });
  const cells = unpack(new Uint8Array(await response.arrayBuffer()), new Uint8Array(0));
  const wanted = (/** @type {number} */ i) => states[cells[i]] === 'failed' || states[cells[i]] === 'cancelled', ranges = [];
  for (const { first, last } of parseRanges(partitions)) {
    for (let i = first; i <= Math.min(last, cells.length); i++) {
      if (!wanted(i)) continue;
      const from = i;
      while (i < last && wanted(i + 1)) i++;
      ranges.push(from === i ? i : `${from}-${i}`);
    }
  }
  return ranges.join(',');
}

/** @param {RunStub} run @returns {Action} */
function pause(run) {
  const [verb, name] = run.held ? ['Resume', 'release'] : ['Pause', 'hold'];
  return {
    title: verb + ' the run', verb, done: `${verb}d ${run.id}`,
    impact: pluralize(run.partitions.pending, 'waiting partition') + (run.held ? ' may start again.' : ' will not start. Running ones go on.' + pauseLock()),
    command: () => command('job ' + name, [run.id]), run: () => send('POST', runPath(run, name), { body: {} }),
  };
}

/** @param {RunStub} run @returns {Action} */
function stop(run) {
  const { pending, assigned, running } = run.partitions;
  return {
    title: 'Stop the run', verb: 'Stop', danger: true, done: 'Stopped ' + run.id,
    impact: `${pluralize(pending + assigned + running, 'unfinished partition')} will be cancelled. Outputs of finished ones stay.`,
    command: () => command('job stop', [run.id]),
    run: async () => {
      const { status } = await (await send('POST', runPath(run, 'stop'), { body: {} })).json();
      return status !== 'cancelled' && (isTerminal(status) ? `${run.id} has already ${status}` : `${run.id} only has to publish its result, and goes on`);
    },
  };
}

/** @param {RunStub} run @returns {Action} */
function remove(run) {
  return {
    title: 'Delete the run', verb: 'Delete', danger: true, done: 'Deleted ' + run.id,
    impact: `${run.id} will be deleted, with the logs and outputs of its ${pluralize(run.partitions.total, 'partition')}. Published results stay.`,
    command: () => command('job delete', [run.id]),
    run: () => send('DELETE', runPath(run)).catch((error) => { if (error.status !== 404) throw error; }).then(() => navigate(href('/'))),
  };
}
