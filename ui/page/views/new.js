// A new run from a jobspec, with its errors inline and the plan before it runs.
import { confirmAction } from '../action.js';
import { command, shellQuote } from '../command.js';
import { h, show } from '../element.js';
import { onKeys } from '../keys.js';
import { problemText } from '../problem.js';
import { APIError, newRunID, read, runPath, send } from '../request.js';
import { requireCapability } from '../permissions.js';
import { navigate, href } from '../router.js';
import { setting } from '../session.js';
import { curlLine, fileChooser, forgetFiles, toForm } from './new_files.js';
import { describePlan, isStanding } from './new_plan.js';

/** Where the text stays, so that leaving the view loses nothing, and the ID of the run that it has become. */
const draftKey = 'sheaf-draft', runKey = 'sheaf-draft-run';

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
export function view({ root, query, signal }) {
  const text = h('textarea', { spellcheck: 'false', autocapitalize: 'off', wrap: 'off', 'aria-label': 'Jobspec', rows: 20 });
  const gutter = h('div', { class: 'gutter', 'aria-hidden': 'true' }), output = h('div', { 'aria-live': 'polite' });
  const files = fileChooser(setText);
  root.append(h('h1', {}, 'New run'), h('div', { class: 'editor' }, gutter, text), files.element, h('p', { class: 'actions' },
    h('button', { onclick: () => check(false) }, 'Check and plan'), h('button', { class: 'main', onclick: () => check(true), ...requireCapability('submit-jobs') }, 'Run…')), output);

  /** @param {number[]} errorLines The lines with errors. */
  function numberLines(errorLines) {
    show(gutter, text.value.split('\n').map((_, i) => errorLines.includes(i + 1) ? h('div', { class: 'wrong' }, '✕ ', i + 1) : h('div', {}, i + 1)));
    gutter.scrollTop = text.scrollTop;
  }
  text.value = sessionStorage.getItem(draftKey) ?? example;
  text.onscroll = () => { gutter.scrollTop = text.scrollTop; };
  text.oninput = () => setText(text.value);
  numberLines([]);

  /** @param {string} hcl */
  function setText(hcl) {
    if (text.value !== hcl) text.value = hcl;
    numberLines([]);
    sessionStorage.setItem(draftKey, hcl);
    sessionStorage.removeItem(runKey);
  }

  const earlier = query.get('from');
  if (earlier && earlier !== sessionStorage.getItem(runKey)) {
    jobspecOf(earlier, signal).then((hcl) => {
      forgetFiles();
      files.draw();
      setText(hcl);
    }, (problem) => show(output, problemText(problem)));
  }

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
    const pollSignal = AbortSignal.any([signal, checking.signal]), hcl = text.value;
    show(output, h('p', { class: 'quiet' }, 'Planning…'));
    try {
      const form = await toForm(hcl);
      /** @type {any[]} */
      const jobs = await (await send('PUT', '/jobs/parse', { body: form, signal: pollSignal })).json();
      for (const job of jobs) if (job.namespace === 'default' && !['', '*'].includes(setting('namespace'))) job.namespace = setting('namespace');
      if (jobs.length > 1 && isStanding(jobs[0])) throw new Error('Submit a file of several standing jobs with agent job run, which stores all of them or none.');
      const plan = await describePlan(jobs, pollSignal);
      show(output, !andRun && plan);
      if (andRun) confirmAction({ title: 'Run ' + jobs.map((job) => job.name).join(', '), verb: 'Run', impact: plan, ...(isStanding(jobs[0]) ? store : submit)(shownJob(jobs), hcl, form) });
    } catch (problem) {
      if (pollSignal.aborted) return;
      show(output, problemText(forPage(problem)));
      mark(/** @type {Error} */ (problem));
    }
  }
  onKeys('e', 'edit the jobspec', () => text.focus(), signal);
}

/** Replaces advice about flags, which the page does not have. @param {unknown} problem */
function forPage(problem) {
  if (problem instanceof APIError) {
    problem.message = problem.message.replace(/give it with -var .*/g, 'give it a default');
    if (/ -F /.test(problem.hint)) problem.hint = 'Choose the folder of the jobspec, so that its files keep their paths.';
    else if (/ -(upload|param)\b/.test(problem.hint)) problem.hint = problem.field === 'file' ? 'Make the large ones an input.' : 'Give them defaults.';
  }
  return problem;
}

/** Returns the jobspec of a run. It reads the newest results of other jobs, and not those that the run has read. @param {string} id @param {AbortSignal} signal */
async function jobspecOf(id, signal) {
  let hcl = await (await send('GET', runPath({ id }, 'jobspec'), { signal })).text();
  for (const run of new Set(/** @type {string[]} */ ((await read(runPath({ id }, 'summary'), {}, signal)).data.reads ?? []))) {
    const { name } = (await read(runPath({ id: run }, 'summary'), {}, signal)).data;
    hcl = hcl.replaceAll(`"job://${run}/`, `"job://${name}/`).replaceAll(`"${run}"`, `"${name}"`);
  }
  return hcl;
}

/** @param {{ namespace: string }} job */
function namespaceOf({ namespace }) { return namespace === 'default' ? '' : namespace; }

/** @param {any} job @param {string} hcl */
function store(job, hcl) {
  return {
    done: `The cluster keeps ${job.name} now`, command: () => `printf %s ${shellQuote(hcl)} | ${command('job run', ['-'])}`,
    run: () => send('PUT', '/standing', { body: { job } }).then(() => navigate(href('/', { namespace: namespaceOf(job) }))),
  };
}

/** Returns the job whose run to open: the last stage, which has the grid of samples, or else the last job. @param {any[]} jobs */
function shownJob(jobs) { return jobs.findLast((job) => job.split?.from) ?? jobs.at(-1); }

/** @param {any} shown @param {string} hcl @param {FormData} form */
function submit(shown, hcl, form) {
  const query = { namespace: shown.namespace };
  form.append('id', newRunID(shown.name));
  return {
    done: 'Submitted ' + shown.name, command: () => curlLine(form, hcl, query),
    run: async () => {
      const reply = await (await send('PUT', '/jobs', { query, body: form })).json();
      const run = reply.runs?.find((/** @type {{name: string}} */ x) => x.name === shown.name) ?? reply.run;
      sessionStorage.setItem(draftKey, hcl);
      sessionStorage.setItem(runKey, run.id);
      navigate(href('/run/' + run.id, { namespace: namespaceOf(shown) }));
    },
  };
}
