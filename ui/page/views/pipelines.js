// The graph of standing jobs: an arrow leads from each job to the readers of its result.
import { h, show, svg } from '../element.js';
import { poll } from '../poll.js';
import { layOut } from '../graph.js';
import { Pager, searchField } from '../list.js';
import { read } from '../request.js';
import { badge, namespaceTag, standingLink } from '../status.js';
import { pluralize, relativeTime } from '../format.js';
import { obstacle, outcome, starts } from './standing.js';

/** @typedef {import('../types').Standing} Standing */

const perPage = 20;
/** The size of a card and the gaps between cards, in pixels. */
const width = 340, height = 136, columnGap = 56, rowGap = 24;

/** @param {import('../types').ViewContext} context */
export function view(context) {
  /** @type {Map<string, Standing>} */
  let jobs = new Map();
  const problem = h('div'), graphs = h('div'), pager = new Pager(context.query, 'page', draw);
  const search = searchField(context, 'Search pipelines', 'Name of a job', () => pager.reset());
  context.root.append(h('h1', {}, 'Pipelines'), h('div', { class: 'tools' }, search), problem, graphs, pager.element);

  function draw() {
    const upstream = new Map([...jobs].map(([id, x]) => [id, (x.reads ?? []).map((name) => x.namespace + '/' + name).filter((f) => f !== id && jobs.has(f))]));
    const words = search.value.toLowerCase().split(/[\s*]+/);
    const parts = layOut(upstream).filter((part) => [...part.keys()].some((id) => words.every((word) => jobs.get(id)?.name.toLowerCase().includes(word)))).sort((a, b) => b.size - a.size);
    const from = Number(pager.token) || 0;
    show(graphs, parts.slice(from, from + perPage).map((part) => graph(part, upstream, jobs)),
      !jobs.size && h('p', { class: 'quiet' }, 'The cluster keeps no jobs. A jobspec with a periodic or trigger block makes one.'));
    pager.update(from + perPage < parts.length ? String(from + perPage) : '', pluralize(parts.length, 'pipeline'));
  }

  poll(context.signal, problem, async (pollSignal) => {
    const all = new Map();
    let token = '';
    do {
      const { data, next } = await read('/standing', { per_page: 1000, next_token: token }, pollSignal);
      for (const x of data) all.set(x.namespace + '/' + x.name, x);
      token = next;
    } while (token);
    jobs = all;
    draw();
    return Math.max(2000, 10 * all.size); // the server describes each
  });
}

/** @param {Map<string, { column: number, row: number }>} part @param {Map<string, string[]>} upstream @param {Map<string, Standing>} jobs */
function graph(part, upstream, jobs) {
  const position = (/** @type {string} */ id) => ({ x: (part.get(id)?.column ?? 0) * (width + columnGap), y: (part.get(id)?.row ?? 0) * (height + rowGap) });
  const ids = [...part.keys()];
  const size = { width: Math.max(...ids.map((id) => position(id).x)) + width, height: Math.max(...ids.map((id) => position(id).y)) + height + rowGap };
  return h('div', { class: 'graph', 'data-key': ids[0], tabindex: 0, role: 'group', 'aria-label': 'Pipeline of ' + ids[0] },
    svg('svg', { ...size, 'aria-hidden': 'true' }, ids.flatMap((id) => (upstream.get(id) ?? []).map((f) => arrow(position(f), position(id))))),
    ids.map((id) => card(/** @type {Standing} */ (jobs.get(id)), position(id))));
}

/** An arrow between two cards. It passes below the cards of the columns between them. @param {{ x: number, y: number }} from @param {{ x: number, y: number }} to */
function arrow(from, to) {
  const bend = (/** @type {number} */ dy) => `c${columnGap / 2} 0 ${columnGap / 4} ${dy} ${columnGap - 8} ${dy}h8`;
  const between = to.x - from.x - width - 2 * columnGap, dip = (height + rowGap) / 2;
  const curve = between === -columnGap ? bend(to.y - from.y) : bend(dip) + `h${between}` + bend(to.y - from.y - dip);
  return svg('path', { class: 'arrow', d: `M${from.x + width} ${from.y + height / 2}${curve}m-8 -5l8 5l-8 5` });
}

/** @param {Standing} x @param {{ x: number, y: number }} position */
function card(x, position) {
  const reads = x.inputs?.length && 'reads ' + x.inputs.map((i) => i.source).join(', ');
  return h('div', { class: 'card ' + (x.blocked ? 'blocked' : x.need_repair ? 'failed' : x.run?.status ?? ''), 'data-key': x.name, style: { left: position.x + 'px', top: position.y + 'px', width: width + 'px', height: height + 'px' } },
    h('b', { title: x.name }, standingLink(x), namespaceTag(x)),
    h('div', {}, outcome(x), x.paused && badge('paused')),
    [starts(x), x.next && 'next ' + relativeTime(x.next), reads].map((text) => text ? h('small', { class: 'quiet', title: text }, text) : null), obstacle(x));
}
