// The graph of standing jobs: an arrow leads from each job to the readers of its result.
import { h, show, svg } from '../element.js';
import { follow } from '../follow.js';
import { layOut } from '../graph.js';
import { Pager, searchField } from '../list.js';
import { read } from '../request.js';
import { badge, runLink } from '../status.js';
import { counted, when } from '../words.js';
import { obstacle, outcome, starts } from './standing.js';

/** @typedef {import('../types').Standing} Standing */

const perPage = 20;
/** The size of a card and the gaps between cards, in pixels. */
const width = 280, height = 124, across = 56, down = 24;

/** @param {import('../types').Place} place */
export function view(place) {
  /** @type {Map<string, Standing>} */
  let jobs = new Map();
  const problem = h('div'), graphs = h('div'), pager = new Pager(place.query, 'page', draw);
  const search = searchField(place, 'Search pipelines', 'Name of a job', () => pager.reset());
  place.root.append(h('h1', {}, 'Pipelines'), h('div', { class: 'tools' }, search), problem, graphs, pager.element);

  function draw() {
    const feeders = new Map([...jobs].map(([id, x]) => [id, (x.reads ?? []).map((name) => x.namespace + '/' + name).filter((f) => f !== id && jobs.has(f))]));
    const parts = layOut(feeders).filter((part) => [...part.keys()].some((id) => jobs.get(id)?.name.includes(search.value.trim()))).sort((a, b) => b.size - a.size);
    const from = Number(pager.token) || 0;
    show(graphs, parts.slice(from, from + perPage).map((part) => graph(part, feeders, jobs)),
      !jobs.size && h('p', { class: 'quiet' }, 'The cluster keeps no jobs. A jobspec with a periodic or trigger block makes one.'));
    pager.update(from + perPage < parts.length ? String(from + perPage) : '', counted(parts.length, 'pipeline'));
  }

  follow(place.signal, problem, async (reading) => {
    const all = new Map();
    let token = '';
    do {
      const { data, next } = await read('/standing', { per_page: 1000, next_token: token }, reading);
      for (const x of data) all.set(x.namespace + '/' + x.name, x);
      token = next;
    } while (token);
    jobs = all;
    draw();
    return Math.max(2000, 10 * all.size); // the server describes each
  });
}

/** @param {Map<string, { column: number, row: number }>} part @param {Map<string, string[]>} feeders @param {Map<string, Standing>} jobs */
function graph(part, feeders, jobs) {
  const at = (/** @type {string} */ id) => ({ x: (part.get(id)?.column ?? 0) * (width + across), y: (part.get(id)?.row ?? 0) * (height + down) });
  const ids = [...part.keys()];
  const size = { width: Math.max(...ids.map((id) => at(id).x)) + width, height: Math.max(...ids.map((id) => at(id).y)) + height + down };
  return h('div', { class: 'graph', 'data-key': ids[0], tabindex: 0, role: 'group', 'aria-label': 'Pipeline of ' + ids[0] },
    svg('svg', { ...size, 'aria-hidden': 'true' }, ids.flatMap((id) => (feeders.get(id) ?? []).map((f) => arrow(at(f), at(id))))),
    ids.map((id) => card(/** @type {Standing} */ (jobs.get(id)), at(id))));
}

/** An arrow between two cards. It passes below the cards of the columns between them. @param {{ x: number, y: number }} from @param {{ x: number, y: number }} to */
function arrow(from, to) {
  const bend = (/** @type {number} */ dy) => `c${across / 2} 0 ${across / 4} ${dy} ${across - 8} ${dy}h8`;
  const between = to.x - from.x - width - 2 * across, dip = (height + down) / 2;
  const way = between === -across ? bend(to.y - from.y) : bend(dip) + `h${between}` + bend(to.y - from.y - dip);
  return svg('path', { class: 'arrow', d: `M${from.x + width} ${from.y + height / 2}${way}m-8 -5l8 5l-8 5` });
}

/** @param {Standing} x @param {{ x: number, y: number }} at */
function card(x, at) {
  const reads = x.inputs?.length && 'reads ' + x.inputs.map((i) => i.source).join(', ');
  return h('div', { class: 'card ' + (x.run?.status ?? ''), 'data-key': x.name, style: { left: at.x + 'px', top: at.y + 'px', width: width + 'px', height: height + 'px' } },
    h('b', { title: x.name }, x.run ? runLink(x.run, x.name) : x.name),
    h('div', {}, outcome(x), x.paused && badge('paused')),
    [x.next ? `next ${when(x.next)} (${starts(x)})` : starts(x), reads].map((text) => text ? h('small', { class: 'quiet', title: text }, text) : null), obstacle(x));
}
