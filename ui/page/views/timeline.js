// When partitions ran on each node. Stragglers are outlined.
import { h, show, svg } from '../element.js';
import { poll } from '../poll.js';
import { read, runPath } from '../request.js';
import { navigate, href } from '../router.js';
import { partitionsLink } from '../status.js';
import { pluralize, duration, fullTime, number, oneLine } from '../format.js';
import { head } from './run_head.js';

/** @typedef {import('../types').Timeline} Timeline */
/** @typedef {import('../types').Lane} Lane */

/** A server reads every partition for a timeline, so the view waits a millisecond for this many before it polls again. */
const partitionsPerMs = 50;
/** How many stragglers are listed below the lanes. */
const maxListed = 10;

/** @param {import('../types').ViewContext} context */
export async function view(context) {
  const latest = await head(context, '/timeline');
  const problem = h('div'), content = h('div');
  context.root.append(problem, content);
  let index = '';
  poll(context.signal, problem, async (pollSignal) => {
    const { run } = latest;
    if (index === latest.index) return 500;
    const reply = await read(runPath(run, 'timeline'), {}, pollSignal);
    index = reply.index;
    show(content, drawing(reply.data, run));
    return Math.max(2000, (run.partitions.succeeded + run.partitions.failed) / partitionsPerMs);
  });
}

/** @param {Timeline} t @param {{ id: string }} run */
function drawing(t, run) {
  if (!t.start || !t.end) return h('p', { class: 'quiet' }, 'No partition has ended yet.');
  const length = Math.max(1, Date.parse(t.end) - Date.parse(t.start));
  const slow = t.lanes.flatMap((l) => (l.tries ?? l.slowest ?? []).filter((x) => x.duration_ms > t.slow_ms).map((x) => ({ ...x, node: l.name })));
  slow.sort((a, b) => b.duration_ms - a.duration_ms);
  return [
    h('p', { class: 'quiet' }, `From ${fullTime(t.start)}, ${duration(length)} in all. `, t.bucket_ms > 0 && `The height shows how many partitions ran within ${duration(t.bucket_ms)}. `,
      t.others > 0 && `Not drawn: ${pluralize(t.others, 'attempt')} on further nodes.`),
    h('div', { class: 'lane' }, h('span'), h('div', { class: 'axis quiet' }, [0, 1, 2, 3, 4].map((i) => h('span', {}, duration(length * i / 4))))),
    t.lanes.map((l) => lane(l, t, length, run)),
    t.slow && h('section', { 'aria-label': 'Stragglers' }, h('h2', {}, 'Stragglers'),
      h('p', { class: 'quiet' }, `${pluralize(t.slow, 'partition')} took over ${duration(t.slow_ms)}, three times the median. `,
        slow.length < t.slow ? 'The longest of each node are outlined.' : 'Stragglers are outlined.', slow.length > maxListed && ` The ${maxListed} longest:`),
      h('ul', {}, slow.slice(0, maxListed).map((x) => h('li', { 'data-key': x.partition },
        partitionsLink(run, `Partition ${x.partition}`, { partition: String(x.partition) }), `: ${duration(x.duration_ms)} on ${oneLine(x.node)}`)))),
  ];
}

/** @param {Lane} l @param {Timeline} t @param {number} length @param {{ id: string }} run */
function lane(l, t, length, run) {
  const counts = `${number(l.ended)} ended${l.failed ? `, ${number(l.failed)} failed` : ''}${l.now ? `, ${number(l.now)} assigned` : ''}`;
  /** Concurrent attempts are stacked. These are the ends of the rows. @type {number[]} */
  const rows = [];
  const marks = (l.tries ?? l.slowest ?? []).toSorted((a, b) => a.start_ms - b.start_ms).map((x) => {
    const free = rows.findIndex((until) => until <= x.start_ms), row = free < 0 ? rows.length : free;
    rows[row] = x.start_ms + x.duration_ms;
    return svg('rect', {
      class: 'try' + (x.failed ? ' failed' : '') + (x.duration_ms > t.slow_ms ? ' slow' : ''),
      x: x.start_ms, width: Math.max(x.duration_ms, length / 400), y: row + 0.1, height: 0.8,
      onclick: () => navigate(href(`/run/${encodeURIComponent(run.id)}/partitions`, { partition: String(x.partition) })),
    }, svg('title', {}, `partition ${x.partition}: ${duration(x.duration_ms)}${x.failed ? ', failed' : ''}`));
  });
  const height = Math.max(1, rows.length), limit = Math.max(1, ...l.busy ?? []);
  const area = l.busy && svg('path', { class: 'busy', d: `M0 ${height}` + l.busy.map((n) => `V${(height * (1 - n / limit)).toFixed(2)}h${t.bucket_ms}`).join('') + `V${height}` });
  return h('div', { class: 'lane', 'data-key': l.node }, h('span', { class: 'name' }, oneLine(l.name || l.node), h('small', { class: 'quiet' }, counts)),
    svg('svg', { role: 'img', 'aria-label': counts, viewBox: `0 0 ${length} ${height}`, preserveAspectRatio: 'none', width: '100%', height: Math.min(Math.max(44, height * 10), t.lanes.length > 4 ? 120 : 320) }, area, marks));
}
