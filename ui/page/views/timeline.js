// When partitions ran on each node, without the periods in which nothing ran. Stragglers are outlined.
import { columnChart } from '../chart.js';
import { h, show, svg } from '../element.js';
import { poll } from '../poll.js';
import { read, runPath } from '../request.js';
import { navigate, href } from '../router.js';
import { panel, partitionsLink } from '../status.js';
import { amount, pluralize, duration, fullTime, isTerminal, number, oneLine, repeatedAttempts } from '../format.js';
import { partitionLinks } from './partition_names.js';
import { head } from './run_head.js';

/** @typedef {import('../types').Timeline} Timeline */
/** @typedef {import('../types').Lane} Lane */
/** @typedef {import('./partition_names.js').PartitionLink} PartitionLink */

/** A server reads every partition for a timeline, so the view waits a millisecond for this many before it polls again. */
const partitionsPerMs = 50;
/** How many stragglers and idle periods are listed. */
const maxListed = 10, maxGapsListed = 3;

/** @param {import('../types').ViewContext} context */
export async function view(context) {
  const latest = await head(context, '/timeline');
  const problem = h('div'), content = h('div');
  context.root.append(problem, content);
  /** @type {Timeline} */
  let timeline;
  const partitionLink = partitionLinks(context.signal, draw);
  function draw() { show(content, drawing(timeline, latest.run, partitionLink)); }
  pollTimeline(context.signal, problem, latest, { earlier: true }, (data) => {
    timeline = data;
    draw();
  });
}

/**
 * Reads the timeline of a run while that runs or changes.
 * @param {AbortSignal} signal @param {Element} problem @param {{ run: import('../types').Summary, index: string }} latest
 * @param {import('../request.js').Query} query @param {(t: Timeline) => void} onTimeline
 */
export function pollTimeline(signal, problem, latest, query, onTimeline) {
  let index = '';
  poll(signal, problem, async (pollSignal) => {
    const { run } = latest;
    if (index === latest.index && isTerminal(run.status)) return 500;
    const reply = await read(runPath(run, 'timeline'), { fold: true, ...query }, pollSignal);
    index = reply.index;
    onTimeline(reply.data);
    return Math.max(2000, (run.partitions.succeeded + run.partitions.failed) / partitionsPerMs);
  });
}

/** Returns the length of a timeline without its idle periods. @param {Timeline} t */
export function workMs({ start = '', end = '', idle = [] }) { return idle.reduce((ms, gap) => ms - gap.duration_ms, Date.parse(end) - Date.parse(start)); }

/** Whether a timeline has all attempts of a run. It lacks stopped ones, and repeated ones beyond a number. @param {import('../types').Summary} run */
export function hasAllAttempts(run, earlier = 0) { return repeatedAttempts(run) <= earlier && !(run.totals?.stopped_attempts ?? run.partitions.cancelled); }

/** Lists the longest attempts. @param {Timeline} t @param {import('../types').Summary} run @param {number} limit @param {PartitionLink} partitionLink */
export function stragglers(t, run, limit, partitionLink) {
  const slow = t.lanes.flatMap((l) => (l.tries ?? l.slowest ?? []).filter((x) => isSlow(x, t)).map((x) => ({ ...x, node: l.name })));
  const listed = slow.sort((a, b) => b.duration_ms - a.duration_ms).slice(0, limit);
  return [h('p', { class: 'quiet' }, `${pluralize(t.slow ?? 0, 'partition')} took over ${duration(t.slow_ms ?? 0)}, at least three times the median`, listed.length < (t.slow ?? 0) ? '. The longest:' : ':'),
    h('ul', { class: 'stragglers' }, listed.map((x) => h('li', { 'data-key': x.partition }, partitionLink(run, x.partition),
      `: ${x.running ? 'running for ' : ''}${duration(x.duration_ms)} on ${oneLine(x.node)}`)))];
}

/** @param {import('../types').TimelineAttempt} attempt @param {Timeline} t */
function isSlow(attempt, t) { return attempt.duration_ms > (t.slow_ms ?? Infinity); }

/** @param {Timeline} t @param {import('../types').Summary} run @param {PartitionLink} partitionLink */
function drawing(t, run, partitionLink) {
  const repeated = repeatedAttempts(run) - (t.earlier ?? 0), stopped = run.totals?.stopped_attempts ?? 0, complete = hasAllAttempts(run, t.earlier), gap = complete ? 'idle period' : 'gap';
  const missing = [repeated > 0 && ['Not shown: ', partitionsLink(run, pluralize(repeated, 'earlier attempt'), { repeated: 'true' }), '. '],
    stopped > 0 && `Not shown: ${pluralize(stopped, 'stopped attempt')}. `];
  if (!t.start) return h('p', { class: 'quiet' }, complete ? 'No partition has started yet.' : ['No partition is running or has run to its end. ', missing]);
  const length = Math.max(1, workMs(t)), { idle = [], throughput = [], throughput_ms: period = 1 } = t;
  const [unit, unitMs] = Math.max(...throughput) / period >= 1e-3 ? ['second', 1e3] : Math.max(...throughput) / period >= 1 / 60e3 ? ['minute', 60e3] : ['hour', 3600e3];
  const longest = idle.toSorted((a, b) => b.duration_ms - a.duration_ms).slice(0, maxGapsListed);
  const key = (/** @type {string} */ kind, /** @type {string} */ text) => h('span', {}, h('i', { class: kind }), text);
  return [
    panel(`${duration(length)} ${complete ? 'at work' : 'of the latest attempts'}`, h('p', { class: 'quiet' }, `From ${fullTime(t.start)}. `,
      missing, !complete && 'Such attempts may have run before, between or after these. ',
      idle.length > 0 && `${pluralize(idle.length, gap)} folded: ${longest.map((g) => `${duration(g.duration_ms)} at ${duration(g.at_ms)}`).join(', ')}${idle.length > longest.length ? ', …' : '.'} `,
      t.bucket_ms > 0 && `The height of a lane shows how many partitions ran within ${duration(t.bucket_ms)}. `, t.others > 0 && `Not drawn: ${pluralize(t.others, 'attempt')} on further nodes.`),
    throughput.some(Boolean) && h('div', { class: 'lane' }, h('span', { class: 'name' }, 'Throughput'), columnChart({
      label: 'Partitions ended', format: (n) => `${amount(n)} per ${unit}`,
      columns: throughput.map((n, i) => ({ value: n * unitMs / period, title: `from ${duration(i * period)}` })),
    })),
    h('div', { class: 'lane' }, h('span'), h('div', { class: 'axis quiet' }, [0, 1, 2, 3, 4].map((i) => h('span', {}, duration(length * i / 4))))),
    t.lanes.map((l) => lane(l, t, length, run)),
    h('p', { class: 'scale quiet' }, key('succeeded', 'succeeded'), key('running', 'running'), key('failed', 'failed'), key('slow', 'straggler'), idle.length > 0 && key('idle', gap))),
    t.slow && panel('Stragglers', stragglers(t, run, maxListed, partitionLink)),
  ];
}

/** @param {Lane} l @param {Timeline} t @param {number} length @param {{ id: string }} run */
function lane(l, t, length, run) {
  const counts = `${number(l.ended)} ended${l.failed ? `, ${number(l.failed)} failed` : ''}${l.now ? `, ${number(l.now)} assigned` : ''}`;
  /** Concurrent attempts are stacked. These are the ends of the rows. @type {number[]} */
  const rows = [];
  const marks = (l.tries ?? [...l.slowest?.filter((x) => !x.failed) ?? [], ...l.failures ?? []]).toSorted((a, b) => a.start_ms - b.start_ms).map((x) => {
    const free = rows.findIndex((until) => until <= x.start_ms), row = free < 0 ? rows.length : free, state = x.running ? 'running' : x.failed ? 'failed' : 'succeeded';
    const width = Math.max(x.duration_ms, length / (x.failed ? 100 : 400));
    rows[row] = x.start_ms + (x.failed ? width : x.duration_ms); // the next attempt must not cover a quick failure
    return svg('rect', {
      class: `try ${state}${isSlow(x, t) ? ' slow' : ''}`, x: x.start_ms, width, y: row + 0.1, height: 0.8,
      onclick: () => navigate(href(`/run/${encodeURIComponent(run.id)}/partitions`, { partition: String(x.partition) })),
    }, svg('title', {}, `partition ${x.partition}: ${duration(x.duration_ms)}, ${state}`));
  });
  const height = Math.max(1, rows.length), limit = Math.max(1, ...l.busy ?? []);
  const area = l.busy && svg('path', { class: 'busy', d: `M0 ${height}` + l.busy.map((n) => `V${(height * (1 - n / limit)).toFixed(2)}h${t.bucket_ms}`).join('') + `V${height}` });
  const folds = t.idle?.map((g) => svg('path', { class: 'fold', d: `M${g.at_ms} 0V${height}` }, svg('title', {}, 'folded: ' + duration(g.duration_ms))));
  return h('div', { class: 'lane', 'data-key': l.node }, h('span', { class: 'name' }, oneLine(l.name || l.node), h('small', { class: 'quiet' }, counts)),
    svg('svg', { role: 'img', 'aria-label': counts, viewBox: `0 0 ${length} ${height}`, preserveAspectRatio: 'none', width: '100%', height: Math.min(Math.max(44, height * 16), t.lanes.length > 4 ? 120 : 320) }, area, marks, folds));
}
