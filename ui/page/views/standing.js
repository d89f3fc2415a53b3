// Standing jobs with their last outcome and next start, the failed ones first.
import { actionButton } from '../action.js';
import { command } from '../command.js';
import { cronWords } from '../cron.js';
import { h } from '../element.js';
import { poll } from '../poll.js';
import { Pager, table } from '../list.js';
import { pauseLock } from '../permissions.js';
import { newRunID, read, send } from '../request.js';
import { badge, namespaceTag, paramsTag, runLink, standingLink, time } from '../status.js';
import { pluralize, number } from '../format.js';

/** @typedef {import('../types').Standing} Standing */
/** @typedef {import('../action.js').Action} Action */

const perPage = 10;

/** @param {import('../types').ViewContext} place */
export function standingJobs({ query, signal }) {
  const list = table('Standing jobs', ['Last outcome', 'Job', 'Starts', 'Next start', '']), problem = h('div');
  const pager = new Pager(query, 'standing', () => reload());
  const section = h('section', { class: 'panel', 'aria-label': 'Standing jobs', hidden: true }, h('h2', {}, 'Standing jobs'), problem, list.element, pager.element);
  const reload = poll(signal, problem, async (pollSignal) => {
    const { data, next, total, troubled } = await read('/standing', { troubled_first: true, per_page: perPage, next_token: pager.token }, pollSignal);
    section.hidden = !total;
    list.fill(data.map(row), 'No more jobs.');
    pager.update(next, pluralize(total, 'standing job') + (troubled ? `; ${number(troubled)} failed or blocked` : ''));
    return Math.max(3000, total); // the server checks each
  });
  return section;
}

/** @param {Standing} x */
export function outcome(x) {
  if (x.blocked && !x.paused) return badge('blocked');
  if (x.need_repair && x.run?.status !== 'failed') return badge('failed', `${number(x.need_repair)} not done`);
  return x.run ? [runLink(x.run, badge(x.run.status)), paramsTag(x.run)] : badge('pending', 'no run');
}

/** @param {Standing} x */
export function starts(x) {
  return [x.cron && `${cronWords(x.cron)} (${x.time_zone || 'UTC'})`, x.on_change?.length && `when ${x.on_change.join(' or ')} changes`].filter(Boolean).join(', ') || 'on request';
}

/** Explains why a job does not start as it should. @param {Standing} x */
export function obstacle(x) {
  const skipped = x.skipped?.at(-1), since = skipped && (!x.run || Date.parse(skipped.due) > Date.parse(x.run.submitted));
  const text = x.delayed || x.blocked || x.watch?.problem || since && 'skipped a start: ' + skipped.reason;
  return text && h('span', { class: 'why', title: text }, text);
}

/** @param {Standing} x */
function row(x) {
  return h('tr', { 'data-key': x.namespace + '/' + x.name }, h('td', {}, outcome(x)),
    h('td', { class: 'subject' }, standingLink(x), namespaceTag(x), obstacle(x)),
    h('td', {}, starts(x)), h('td', { 'data-label': 'next' }, x.paused ? badge('paused') : time(x.next)),
    h('td', { class: 'buttons' }, standingActions(x)));
}

/** @param {Standing} x */
export function standingActions(x) {
  return [actionButton('Start', 'submit-jobs', () => start(x)), actionButton(x.paused ? 'Resume' : 'Pause', 'submit-jobs', () => pause(x), { 'data-key': 'pause' })];
}

/** @param {Standing} x @returns {Promise<Action>} */
async function start({ name, namespace }) {
  const path = '/standing/' + encodeURIComponent(name);
  /** @type {{ name: string, default?: string, from?: string, description?: string }[]} */
  const parameters = (await read(path, { namespace })).data.job.parameters ?? [];
  const inputs = parameters.map((p) => h('input', { name: p.name, placeholder: p.from ? 'from input ' + p.from : p.default, required: p.default === undefined && !p.from }));
  const params = () => inputs.map((i) => [i.name, i.value.trim()]).filter(([, value]) => value), id = newRunID(name);
  return {
    title: `Start ${name}`, verb: 'Start', done: 'Started ' + name, impact: 'This starts one run now. The schedule stays as it is.',
    fields: parameters.map((p, i) => h('label', {}, p.name, p.description && h('span', { class: 'quiet' }, p.description), inputs[i])),
    command: () => command('standing start', ['-id', id, ...params().flatMap((pair) => ['-param', pair.join('=')]), name], namespace),
    run: () => send('POST', path + '/start', { query: { namespace }, body: { id, params: params().length ? Object.fromEntries(params()) : undefined } }),
  };
}

/** @param {Standing} x @returns {Action} */
function pause({ name, namespace, paused }) {
  const verb = paused ? 'Resume' : 'Pause';
  return {
    title: `${verb} ${name}`, verb, done: `${verb}d ${name}`, impact: paused ? 'The job starts by itself again.' : 'The job no longer starts by itself. Its runs go on.' + pauseLock(),
    command: () => command('standing ' + verb.toLowerCase(), [name], namespace),
    run: () => send('PATCH', '/standing/' + encodeURIComponent(name), { query: { namespace }, body: { paused: !paused } }),
  };
}
