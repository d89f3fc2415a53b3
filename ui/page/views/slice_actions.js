// The actions on a slice that is not done.
import { actionButton } from '../action.js';
import { command } from '../command.js';
import { openDialog } from '../dialog.js';
import { h } from '../element.js';
import { newRunID, send } from '../request.js';
import { paramsText, runLink } from '../status.js';

/** @typedef {import('../types').Standing} Standing */
/** @typedef {import('../action.js').Action} Action */

/** @param {Standing} job @param {Record<string, string>} params @param {string} title @param {import('../types').Slice} [slice] */
export function offerRepair(job, params, title, slice) {
  const closing = (/** @type {typeof backfill} */ action) => () => action(job, params).finally(() => dialog.close());
  const dialog = openDialog(title, slice?.reason && h('p', { class: 'pre' }, slice.reason),
    h('p', { class: 'actions' }, actionButton('Run it again', 'submit-jobs', closing(backfill), { class: 'main' }),
      slice && actionButton('Skip it', 'submit-jobs', closing(skip)), slice?.run && runLink({ id: slice.run, namespace: job.namespace }, 'Show its run')));
}

/** @param {string} verb @param {Standing} job @param {Record<string, string>} params */
function sliceCommand(verb, { name, namespace }, params) {
  return command('standing ' + verb, [...Object.entries(params).flatMap((pair) => ['-param', pair.join('=')]), name], namespace);
}

/** @param {string} job @param {string} verb @param {string} namespace @param {object} body */
function post(job, verb, namespace, body) { return send('POST', `/standing/${encodeURIComponent(job)}/${verb}`, { query: { namespace }, body }); }

/** Starts the topmost jobs that the slice needs. The others follow them. @param {Standing} job @param {Record<string, string>} params @returns {Promise<Action>} */
async function backfill(job, params) {
  /** @type {{ starts?: { job: string, params: Record<string, string>, reason: string }[], obstacle?: string }} */
  const { starts = [], obstacle } = (await (await post(job.name, 'backfill', job.namespace, { slices: [params] })).json()).slices[0];
  if (!starts.length) throw new Error(obstacle || 'No job has to start: the slice is done, or waits for runs that are under way.');
  const ids = starts.map((start) => newRunID(start.job));
  return {
    title: `Run ${paramsText({ params })} again`, verb: 'Run again', done: 'Started ' + starts.map((start) => start.job).join(', '),
    impact: `This starts ${starts.map((start) => `${start.job} (${start.reason})`).join(' and ')}, with the data as they are now. The jobs below follow.`,
    command: () => sliceCommand('backfill', job, params),
    run: () => Promise.all(starts.map((start, i) => post(start.job, 'start', job.namespace, { id: ids[i], slice: start.params }))),
  };
}

/** @param {Standing} job @param {Record<string, string>} params @returns {Promise<Action>} */
async function skip(job, params) {
  return {
    title: `Skip ${paramsText({ params })}`, verb: 'Skip', done: 'Skipped ' + paramsText({ params }),
    impact: `${job.name} gives it up, and so do the jobs that wait for it. A start or new data bring it back.`,
    command: () => sliceCommand('skip', job, params), run: () => post(job.name, 'skip', job.namespace, { params }),
  };
}
