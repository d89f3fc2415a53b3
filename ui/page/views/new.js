// A new run from a jobspec, with its mistakes in place and the plan before it runs.
import { ask } from '../action.js';
import { command, quoted } from '../command.js';
import { h, show } from '../element.js';
import { onKeys } from '../keys.js';
import { problemText } from '../problem.js';
import { lines, send } from '../request.js';
import { may, needs } from '../rights.js';
import { go, href } from '../router.js';
import { setting } from '../session.js';
import { counted, number, size } from '../words.js';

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

/** @param {import('../types').Place} place */
export function view({ root, signal }) {
  const text = h('textarea', { spellcheck: 'false', autocapitalize: 'off', wrap: 'off', 'aria-label': 'Jobspec', rows: 20 });
  const gutter = h('div', { class: 'gutter', 'aria-hidden': 'true' }), said = h('div', { 'aria-live': 'polite' });
  root.append(h('h1', {}, 'New run'), h('div', { class: 'editor' }, gutter, text), h('p', { class: 'actions' },
    h('button', { onclick: () => check(false) }, 'Check and plan'), h('button', { class: 'main', onclick: () => check(true), ...needs('submit-jobs') }, 'Run…')), said);

  /** @param {number[]} wrong The lines with mistakes. */
  function numberLines(wrong) {
    show(gutter, text.value.split('\n').map((_, i) => wrong.includes(i + 1) ? h('div', { class: 'wrong' }, '✕ ', i + 1) : h('div', {}, i + 1)));
    gutter.scrollTop = text.scrollTop;
  }
  text.value = sessionStorage.getItem(draftKey) ?? example;
  text.onscroll = () => { gutter.scrollTop = text.scrollTop; };
  text.oninput = () => {
    numberLines([]);
    sessionStorage.setItem(draftKey, text.value);
  };
  numberLines([]);

  /** Marks the lines with mistakes, and puts the cursor at the first one. @param {Error} problem */
  function mark(problem) {
    const places = [...problem.message.matchAll(/jobspec:(\d+):(\d+):/g)].map((m) => [Number(m[1]), Number(m[2])]);
    numberLines(places.map(([line]) => line));
    if (!places.length) return;
    const [line, column] = places[0], from = text.value.split('\n').slice(0, line - 1).reduce((n, l) => n + l.length + 1, column - 1);
    text.focus();
    text.setSelectionRange(from, from);
    text.scrollTop = text.scrollHeight * (line - 5) / gutter.childElementCount;
  }

  let checking = new AbortController();
  /** @param {boolean} andRun */
  async function check(andRun) {
    checking.abort();
    checking = new AbortController();
    const reading = AbortSignal.any([signal, checking.signal]), hcl = text.value;
    show(said, h('p', { class: 'quiet' }, 'Planning…'));
    try {
      const job = await (await send('POST', '/jobs/parse', { body: { hcl }, signal: reading })).json();
      if (job.namespace === 'default' && !['', '*'].includes(setting('namespace'))) job.namespace = setting('namespace');
      const plan = await planOf(job, reading);
      show(said, !andRun && plan);
      if (andRun) submit(job, hcl, plan);
    } catch (problem) {
      if (reading.aborted) return;
      show(said, problemText(problem));
      mark(/** @type {Error} */ (problem));
    }
  }
  onKeys('e', 'edit the jobspec', () => text.focus(), signal);
}

/** Describes a run of a job. @param {any} job @param {AbortSignal} signal */
async function planOf(job, signal) {
  const stands = job.periodic || job.trigger, warning = (/** @type {string} */ text) => h('p', { class: 'note warning' }, text);
  const intro = stands && h('p', {}, `The cluster would keep ${job.name}, in place of any standing job of that name.`);
  try {
    const plan = await (await send('POST', '/jobs/plan', { body: job, signal })).json();
    let total;
    if (job.split && may('preview-files')) {
      const response = await send('POST', '/inputs/preview', { body: { job, limit: 1 }, headers: { Prefer: 'return=minimal' }, signal });
      for await (const line of lines(response)) total = line.total ?? total;
    }
    const count = job.split ? total?.partitions : job.count;
    return [intro, h('p', {}, h('b', {}, `${count === undefined ? 'The job' : counted(count, 'partition')} would run`),
      total?.bytes > 0 && ` over ${counted(total.atoms, 'file')} with ${size(total.bytes)}`, ` on ${counted(plan.eligible_nodes, 'node')}`, plan.slots > 0 && `, up to ${number(plan.slots)} at once`, '.'),
    [...(plan.obstacles ?? []).map((/** @type {{ what: string }} */ o) => o.what), ...plan.warnings ?? [], ...total?.warnings ?? []].map(warning)];
  } catch (problem) {
    if (!stands || signal.aborted) throw problem;
    return [intro, warning('It could not run now: ' + /** @type {Error} */ (problem).message)]; // its data may come later
  }
}

/** @param {any} job @param {string} hcl @param {import('../element.js').Child} plan */
function submit(job, hcl, plan) {
  const stands = job.periodic || job.trigger, namespace = job.namespace === 'default' ? '' : job.namespace;
  // With an ID, a second try after a lost answer makes no second run.
  const id = job.name.slice(0, 48) + '-' + [...crypto.getRandomValues(new Uint8Array(8))].map((b) => (b % 32).toString(32)).join('');
  ask({
    title: `Run ${job.name}`, verb: 'Run', touches: plan, done: stands ? `The cluster keeps ${job.name} now` : 'Submitted ' + id,
    command: () => `printf %s ${quoted(hcl)} | ${command('job run', ['-'])}`,
    run: async () => {
      await send('PUT', stands ? '/standing' : '/jobs', { body: stands ? { job } : { id, job } });
      sessionStorage.removeItem(draftKey);
      go(href(stands ? '/' : '/run/' + id, { namespace }));
    },
  });
}
