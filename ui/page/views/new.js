// A new run from a jobspec, with its errors inline and the plan before it runs.
import { confirmAction } from '../action.js';
import { command, shellQuote } from '../command.js';
import { h, show } from '../element.js';
import { onKeys } from '../keys.js';
import { problemText } from '../problem.js';
import { lines, send } from '../request.js';
import { hasCapability, requireCapability } from '../permissions.js';
import { navigate, href } from '../router.js';
import { setting } from '../session.js';
import { pluralize, number, size } from '../format.js';

/** Where the text stays until it is submitted, so that leaving the view loses nothing. */
const draftKey = 'sheaf-draft';

const example = `job "hello" {
  count = 3
  task "greet" {
    driver = "exec"
    config {
      command = "echo"
      args    = ["hello from partition \${partition.index}"]
    }
  }
}
`;

/** @param {import('../types').ViewContext} place */
export function view({ root, signal }) {
  const text = h('textarea', { spellcheck: 'false', autocapitalize: 'off', wrap: 'off', 'aria-label': 'Jobspec', rows: 20 });
  const gutter = h('div', { class: 'gutter', 'aria-hidden': 'true' }), output = h('div', { 'aria-live': 'polite' });
  const picker = h('input', { type: 'file', multiple: true });
  root.append(h('h1', {}, 'New run'), h('div', { class: 'editor' }, gutter, text),
    h('p', {}, h('label', {}, 'Scripts and other files that the job names ', picker)), h('p', { class: 'actions' },
    h('button', { onclick: () => check(false) }, 'Check and plan'), h('button', { class: 'main', onclick: () => check(true), ...requireCapability('submit-jobs') }, 'Run…')), output);

  /** @param {number[]} errorLines The lines with errors. */
  function numberLines(errorLines) {
    show(gutter, text.value.split('\n').map((_, i) => errorLines.includes(i + 1) ? h('div', { class: 'wrong' }, '✕ ', i + 1) : h('div', {}, i + 1)));
    gutter.scrollTop = text.scrollTop;
  }
  text.value = sessionStorage.getItem(draftKey) ?? example;
  text.onscroll = () => { gutter.scrollTop = text.scrollTop; };
  text.oninput = () => {
    numberLines([]);
    sessionStorage.setItem(draftKey, text.value);
  };
  numberLines([]);

  /** Marks the lines with errors, and puts the cursor at the first one. @param {Error} problem */
  function mark(problem) {
    const positions = [...problem.message.matchAll(/jobspec:(\d+):(\d+):/g)].map((m) => [Number(m[1]), Number(m[2])]);
    numberLines(positions.map(([line]) => line));
    if (!positions.length) return;
    const [line, column] = positions[0], from = text.value.split('\n').slice(0, line - 1).reduce((n, l) => n + l.length + 1, column - 1);
    text.focus();
    text.setSelectionRange(from, from);
    text.scrollTop = text.scrollHeight * (line - 5) / gutter.childElementCount;
  }

  let checking = new AbortController();
  /** @param {boolean} andRun */
  async function check(andRun) {
    checking.abort();
    checking = new AbortController();
    const pollSignal = AbortSignal.any([signal, checking.signal]), hcl = text.value, files = [...picker.files ?? []];
    show(output, h('p', { class: 'quiet' }, 'Planning…'));
    try {
      const job = await (await send('POST', '/jobs/parse', { body: { hcl, has_files: files.length > 0 || undefined }, signal: pollSignal })).json();
      if (job.namespace === 'default' && !['', '*'].includes(setting('namespace'))) job.namespace = setting('namespace');
      if (files.length > 0 && (job.periodic || job.trigger)) throw new Error('A standing job cannot get files here: submit it with agent job run.');
      const plan = await describePlan(withEmptyFiles(job), pollSignal);
      show(output, !andRun && plan);
      if (andRun) submit(job, hcl, files, plan);
    } catch (problem) {
      if (pollSignal.aborted) return;
      show(output, problemText(problem));
      mark(/** @type {Error} */ (problem));
    }
  }
  onKeys('e', 'edit the jobspec', () => text.focus(), signal);
}

/** Lets the plan accept the file blocks whose content comes with the form. @param {any} job */
function withEmptyFiles(job) {
  for (const file of [...job.task.files ?? [], ...job.reduce?.task.files ?? []]) if (!file.source) file.data ??= '';
  return job;
}

/** @param {string} id @param {string} hcl @param {File[]} files */
function toForm(id, hcl, files) {
  const form = new FormData();
  form.append('id', id);
  form.append('jobspec', new Blob([hcl]), 'jobspec'); // a text field would get other line ends
  for (const file of files) form.append('file', file);
  return form;
}

/** Describes a run of a job. @param {any} job @param {AbortSignal} signal */
async function describePlan(job, signal) {
  const isStanding = job.periodic || job.trigger, warning = (/** @type {string} */ text) => h('p', { class: 'note warning' }, text);
  const intro = isStanding && h('p', {}, `The cluster would keep ${job.name}, in place of any standing job of that name.`);
  if (job.split?.rows && !job.split.rows.columns?.length) return h('p', {}, `Each row of ${job.split.rows.file} would run.`);
  try {
    const plan = await (await send('POST', '/jobs/plan', { body: job, signal })).json();
    let total;
    const isRegional = job.inputs?.some((/** @type {{ region?: string }} */ input) => input.region); // only that region can list it
    if (job.split && !isRegional && hasCapability('preview-files')) {
      const response = await send('POST', '/inputs/preview', { body: { job, limit: 1 }, headers: { Prefer: 'return=minimal' }, signal });
      for await (const line of lines(response)) total = line.total ?? total;
    }
    const count = job.split ? total?.partitions : job.count;
    return [intro, h('p', {}, h('b', {}, `${count === undefined ? 'The job' : pluralize(count, 'partition')} would run`),
      total?.bytes > 0 && ` over ${pluralize(total.atoms, 'file')} with ${size(total.bytes)}`, ` on ${pluralize(plan.eligible_nodes, 'node')}`, plan.slots > 0 && `, up to ${number(plan.slots)} at once`, '.'),
    [...(plan.obstacles ?? []).map((/** @type {{ what: string }} */ o) => o.what), ...plan.warnings ?? [], ...total?.warnings ?? []].map(warning)];
  } catch (problem) {
    if (!isStanding || signal.aborted) throw problem;
    return [intro, warning('It could not run now: ' + /** @type {Error} */ (problem).message)]; // its data may come later
  }
}

/** @param {any} job @param {string} hcl @param {File[]} files @param {import('../element.js').Child} plan */
function submit(job, hcl, files, plan) {
  const isStanding = job.periodic || job.trigger, namespace = job.namespace === 'default' ? '' : job.namespace;
  // The ID makes the request idempotent, so a retry after a lost response creates no second run.
  const id = job.name.slice(0, 48) + '-' + [...crypto.getRandomValues(new Uint8Array(8))].map((b) => (b % 32).toString(32)).join('');
  confirmAction({
    title: `Run ${job.name}`, verb: 'Run', impact: plan, done: isStanding ? `The cluster keeps ${job.name} now` : 'Submitted ' + id,
    command: () => `printf %s ${shellQuote(hcl)} | ${command('job run', ['-'])}`,
    run: async () => {
      if (files.length > 0) await send('PUT', '/jobs', { query: { namespace: job.namespace }, body: toForm(id, hcl, files) });
      else await send('PUT', isStanding ? '/standing' : '/jobs', { body: isStanding ? { job } : { id, job } });
      sessionStorage.removeItem(draftKey);
      navigate(href(isStanding ? '/' : '/run/' + id, { namespace }));
    },
  });
}
