// The overview of a run: what failed, how fast it is, what it costs, and what it runs.
import { meter } from '../chart.js';
import { h, show } from '../element.js';
import { hasCapability } from '../permissions.js';
import { poll } from '../poll.js';
import { problemText } from '../problem.js';
import { read, runPath, send } from '../request.js';
import { link } from '../router.js';
import { badge, barOrder, facts, figures, panel, partitionsLink, progress, runLink, standingLink, time } from '../status.js';
import { amount, duration, hours, isTerminal, number, parseBytes, parseDuration, pluralize, repeatedAttempts, reserved, size, singleCopies } from '../format.js';
import { jobFacts } from './job_facts.js';
import { partitionLinks } from './partition_names.js';
import { needsCommand, rerunHint } from './run_actions.js';
import { failures } from './run_failures.js';
import { head } from './run_head.js';
import { elapsed } from './run_row.js';
import { sampleGrid } from './samples.js';
import { hasAllAttempts, pollTimeline, stragglers, workMs } from './timeline.js';

/** @typedef {import('../types').Summary} Summary */
/** @typedef {import('../types').Job} Job */

/** How many stragglers the overview lists. */
const maxStragglers = 3;

/** Why a standing job starts a run. @type {Record<string, string>} */
const causes = {
  request: 'on request', schedule: 'on schedule', change: 'because its data changed', correction: 'because it was changed after a failure', loss: 'because a result was lost',
};

/** @param {import('../types').ViewContext} context */
export async function view(context) {
  const { root, signal, query, params } = context, base = '/run/' + encodeURIComponent(params.run);
  const notes = h('div'), failed = failures(signal), details = h('div'), jobProblem = h('div'), timelineProblem = h('div');
  /** @type {Job | undefined} */
  let job;
  /** @type {import('../types').Timeline | undefined} */
  let timeline;
  let result = '', jobspec = '', readFor = '';
  const partitionLink = partitionLinks(signal, () => draw(latest.run));

  /** @param {Summary} run */
  function draw(run) {
    show(notes, [run.error, run.conflict && (run.conflict.message ?? 'Outputs conflict.')].map((text) => text && h('p', { class: 'problem pre' }, text)),
      needsCommand(run) && isTerminal(run.status) && run.status !== 'succeeded' && h('p', { class: 'note' }, rerunHint(run)),
      run.waiting?.map((w) => h('p', { class: 'note' }, h('b', {}, 'Waiting: '), w)), run.warnings?.map((w) => h('p', { class: 'note warning' }, w)),
      run.trial && h('p', { class: 'note' }, 'This run is a trial on some samples, so its result is not whole.'));
    failed.update(run);
    if (query.get('only')) {
      show(details, !run.failures?.length && h('p', {}, 'No partition has failed.'), link(base, 'Show everything'));
      return;
    }
    show(details, h('div', { class: 'panels' }, panel('Speed', speed(run, timeline, partitionLink), link(base + '/timeline', 'Show the timeline')), panel('Cost', cost(run, job))),
      run.regions && panel('Regions', run.regions.map(region)),
      panel('Run', facts(runFacts(run, result && link(base + '/results', result)))),
      job && panel('Job', jobFacts(job, [], run.typed), jobspec ? h('pre', { class: 'log', tabindex: 0, 'data-key': 'jobspec' }, jobspec) : h('button', { onclick: () => readJobspec(run) }, 'Show the jobspec')));
  }

  /** @param {Summary} run */
  function readJobspec(run) {
    send('GET', runPath(run, 'jobspec'), { signal }).then((response) => response.text()).then((text) => {
      jobspec = text;
      draw(latest.run);
    }, (error) => show(jobProblem, problemText(error)));
  }

  const summary = head(context, '', draw);
  root.append(notes, failed.element, timelineProblem, details, jobProblem);
  const latest = await summary;
  if (query.get('only')) return;
  timelineProblem.before(sampleGrid(context, latest));
  pollTimeline(signal, timelineProblem, latest, { exact: 1 }, (data) => {
    timeline = data;
    draw(latest.run);
  });
  poll(signal, jobProblem, async (pollSignal) => {
    const { run } = latest, version = `${run.generation} ${run.result_sha}`; // a retry may raise the memory
    if (version === readFor) return 500;
    job = (await read(runPath(run), {}, pollSignal)).data.job;
    result = '';
    draw(latest.run);
    if (run.result_sha && hasCapability('read-outputs')) {
      result = await read(runPath(run, 'folder'), {}, pollSignal).then(({ data }) => `${pluralize(data.files, 'file')}, ${size(data.size)}`, () => 'not readable');
      draw(latest.run);
    }
    readFor = version;
    return 500;
  });
}

/** @param {Summary} run @param {import('../types').Timeline | undefined} t @param {import('./partition_names.js').PartitionLink} partitionLink */
function speed(run, t, partitionLink) {
  const active = !isTerminal(run.status), [low, high] = [run.eta_low, run.eta_high].map((eta) => eta && duration(parseDuration(eta)));
  const attempts = repeatedAttempts(run), complete = hasAllAttempts(run);
  const idle = complete && t?.idle?.reduce((sum, gap) => sum + gap.duration_ms, 0);
  const firstStart = (complete ? t?.start : undefined) ?? run.started ?? run.ended;
  return [
    figures([attempts > 0 ? ['Sum of all attempts', duration(run.totals?.duration_ms ?? 0)] : complete ? ['At work', t?.start ? duration(workMs(t)) : '–']
      : [run.generation > 1 ? 'Took, with the wait for a retry' : 'Took', run.started ? duration(elapsed(run)) : ''],
      ['Median partition', t?.median_ms ? duration(t.median_ms) : active ? '–' : ''],
      active ? ['Ends in', low === high ? low || '–' : `${low} to ${high}`] : ['Nodes', complete && t?.start ? number(t.lanes.length) + (t.others ? '+' : '') : '']]),
    facts([
      ['Waited to start', duration((firstStart ? Date.parse(firstStart) : Date.now()) - Date.parse(run.submitted))],
      ['Idle in between', idle && duration(idle)], ['Rate', active && run.rate > 0 && `${amount(run.rate)} partitions a second`],
      ['Repeated', attempts > 0 && partitionsLink(run, pluralize(attempts, 'attempt'), { repeated: 'true' })],
      ['Backups', run.backups && pluralize(run.backups, 'slow partition') + ' with a second attempt']]),
    t?.slow ? stragglers(t, run, maxStragglers, partitionLink) : run.slowest && [h('p', { class: 'quiet' }, 'Running the longest:'),
      h('ul', { class: 'stragglers' }, run.slowest.map((p) => h('li', {}, partitionLink(run, p.index), ', started ', time(p.started))))]];
}

/** @param {Summary} run @param {Job | undefined} job */
function cost({ totals, running_totals: running, typed }, job) {
  if (!totals) return h('p', { class: 'quiet' }, 'The usage of this run is not recorded: it began before all servers were upgraded.');
  const { cores, memory, devices } = reserved(totals, running);
  const peak = totals.peak_memory_bytes, { memory: limit = '0', unstated = [] } = job?.task.resources ?? {};
  const requested = !typed?.no_memory && !unstated.includes('memory') && parseBytes(limit);
  const coresPerTask = `${(totals.cpu_ms / totals.duration_ms).toFixed(1)} cores per task`;
  const { lost_attempts: lost, stopped_attempts: stopped, preempted_attempts: preempted } = totals;
  return [
    figures([['CPU time', running && !totals.cpu_ms ? '–' : duration(totals.cpu_ms)], ['Core-hours', hours(cores)],
      devices ? ['Device-hours', hours(devices)] : ['GiB-hours', typed?.no_memory ? '–' : hours(memory)]]),
    facts([
      ['Peak memory', peak && (requested ? meter(peak, requested, `${size(peak)} of ${size(requested)} requested`) : `${size(peak)}, measured`)],
      ['CPU use', totals.millicore_ms && (unstated.includes('cpu') ? `${coresPerTask}, measured`
        : meter(totals.cpu_ms, totals.millicore_ms / 1000, `${coresPerTask}, ${amount(totals.millicore_ms / 1000 / totals.duration_ms)} reserved`))],
      ['GiB-hours', devices && !typed?.no_memory && hours(memory)], ['Stored', totals.stored_bytes && size(totals.stored_bytes)]]),
    h('p', { class: 'quiet' }, `Of ${pluralize(totals.attempts, 'ended attempt')}${preempted ? ` (${number(preempted)} preempted)` : ''}${stopped ? ` and ${number(stopped)} stopped` : ''}. Hours count what they reserved.`,
      running && ` They include ${pluralize(running.attempts, 'running attempt')}, whose CPU time is not known yet.`,
      lost > 0 && ` Not counted: ${pluralize(lost, 'lost attempt')}.`)];
}

/** @param {import('../types').Region} r */
function region(r) {
  const problem = r.problem || r.silent_since && ['last heard from ', time(r.silent_since)];
  return h('div', { class: 'lane', 'data-key': r.name },
    h('span', {}, badge(r.given_up || r.silent_since ? 'down' : 'ready', r.name), r.home && h('span', { class: 'quiet' }, 'home')),
    h('div', {}, progress(r.partitions), problem && h('span', { class: 'why' }, problem),
      r.failed_attempts ? h('span', { class: 'why' }, `${pluralize(r.failed_attempts, 'failed attempt')}, the last: ${r.last_failure}`) : ''));
}

/** @param {Summary} run @param {import('../element.js').Child} result @returns {[string, import('../element.js').Child][]} */
function runFacts(run, result) {
  return [
    ['Partitions', run.partitions.total > 0 && barOrder.filter((s) => run.partitions[s]).map((s) => partitionsLink(run, badge(s, `${number(run.partitions[s])} ${s}`), { state: s }))],
    ['Submitted', [time(run.submitted), run.submitter && ' by ' + run.submitter]],
    ['Ended', run.ended && time(run.ended)],
    ['Input', run.bytes && size(run.bytes)],
    ['Started by', run.started_by && [standingLink(run), ', ' + causes[run.started_by.cause]]],
    ['Read the result of', run.reads && [...new Set(run.reads)].map((id, i) => [i > 0 && ', ', runLink({ id, namespace: run.namespace })])],
    ['Result', run.expired ? 'expired' : result],
    ['Reduce', run.reduce && partitionsLink(run, badge(run.reduce.state), { partition: String(run.reduce.index) })],
    ['Unreachable', run.unreached && pluralize(run.unreached, 'output')],
    ['Copies', run.copies && (run.copies.outputs ? singleCopies(run.copies) : !run.unreached && run.partitions.succeeded + run.partitions.reused > 0 && '2')],
    ['Published', run.published && h('code', {}, run.published)],
  ];
}
