// What the jobs of a jobspec would run.
import { h } from '../element.js';
import { hasCapability } from '../permissions.js';
import { lines, send } from '../request.js';
import { pluralize, number, size } from '../format.js';
import { nameList } from './new_files.js';

/** @param {any} job */
export function isStanding(job) { return Boolean(job.periodic || job.trigger || job.on_request); }

/** @param {string} text */
function warning(text) { return h('p', { class: 'note warning' }, text); }

/** @param {any[]} jobs Each after those that it needs. @param {AbortSignal} signal */
export function describePlan(jobs, signal) {
  return Promise.all(jobs.map(async (job) => {
    const isNeeded = (/** @type {{ name: string }} */ { name }) => job.after?.includes(name) || job.inputs?.some((/** @type {{ source: string }} */ x) => x.source.startsWith(`job://${name}/`));
    const needs = jobs.filter(isNeeded).map((x) => x.name), files = /** @type {{ path: string }[]} */ (job.task.files ?? []).map((file) => file.path);
    return [jobs.length > 1 && h('h3', {}, job.name), needs.length && jobs.length > 1 ? h('p', {}, `It follows ${needs.join(' and ')}.`) : await describeJob(job, signal),
      files.length > 0 && h('p', {}, `It gets ${pluralize(files.length, 'file')}: ${nameList(files)}`)];
  }));
}

/** @param {any} job @param {AbortSignal} signal */
async function describeJob(job, signal) {
  const intro = isStanding(job) && h('p', {}, `The cluster would keep ${job.name}, in place of any standing job of that name.`);
  try {
    const plan = await (await send('POST', '/jobs/plan', { body: job, signal })).json(), rows = job.split?.rows?.count;
    let total;
    const isRegional = job.inputs?.some((/** @type {{ region?: string }} */ input) => input.region); // only that region can list it
    if (job.split && !rows && !isRegional && hasCapability('preview-files')) {
      const response = await send('POST', '/inputs/preview', { body: { job, limit: 1 }, headers: { Prefer: 'return=minimal' }, signal });
      for await (const line of lines(response)) total = line.total ?? total;
    }
    const count = job.split ? total?.partitions : job.count, isMeasured = job.task.resources.unstated?.includes('cpu'); // then only the run shows how many fit
    return [intro, h('p', {}, h('b', {}, `${rows ? pluralize(rows, 'row') : count === undefined ? 'The job' : pluralize(count, 'partition')} would run`),
      total?.bytes > 0 && ` over ${pluralize(total.atoms, 'file')} with ${size(total.bytes)}`, ` on ${pluralize(plan.eligible_nodes, 'node')}`,
      plan.slots > 0 && !isMeasured && `, up to ${number(plan.slots)} at once`, '.'),
    [...(plan.obstacles ?? []).map((/** @type {{ what: string }} */ o) => o.what), ...plan.warnings ?? [], ...total?.warnings ?? []].map(warning)];
  } catch (problem) {
    if (!isStanding(job) || signal.aborted) throw problem;
    return [intro, warning('It could not run now: ' + /** @type {Error} */ (problem).message)]; // its data may come later
  }
}
