// A standing job: when it starts, and how its runs went.
import { columnChart } from '../chart.js';
import { h, show } from '../element.js';
import { Pager, table } from '../list.js';
import { poll } from '../poll.js';
import { read } from '../request.js';
import { setting } from '../session.js';
import { badge, facts, panel, standingLink, time } from '../status.js';
import { duration, fullTime, pluralize } from '../format.js';
import { jobFacts } from './job_facts.js';
import { elapsed, runColumns, runRow, updateRuns } from './run_row.js';
import { outcome, standingActions, starts } from './standing.js';
import { sliceGrid } from './slices.js';

const perPage = 30;

/** @param {string[] | undefined} names */
function jobLinks(names) { return names?.map((name, i) => [i > 0 && ', ', standingLink({ name, namespace: setting('namespace') })]); }

/** @param {import('../types').ViewContext} context */
export function view({ root, params: { name }, query, signal }) {
  const actions = h('div', { class: 'actions' }), problem = h('div'), top = h('div'), chart = h('div'), bottom = h('div');
  const history = table('Runs', runColumns), pager = new Pager(query, 'page', () => reload());
  document.title = name + ' · Sheaf';
  root.append(h('div', { class: 'head' }, h('h1', {}, name), actions), problem, top, sliceGrid(name, signal), panel('History', chart, history.element, pager.element), bottom);
  let shownPage = '', rows = /** @type {import('../types').RunStub[]} */ ([]);
  const reload = poll(signal, problem, async (pollSignal) => {
    const [standing, page, totals] = await Promise.all([read('/standing/' + encodeURIComponent(name), {}, pollSignal),
      read('/jobs', { name, newest: true, per_page: perPage, next_token: pager.token }, pollSignal), read('/jobs/totals', { name }, pollSignal)]);
    const x = /** @type {import('../types').Standing} */ (standing.data), runs = /** @type {import('../types').RunStub[]} */ (page.data);
    show(actions, standingActions(x));
    show(top, [x.delayed, x.blocked ? 'Blocked: ' + x.blocked : x.watch?.problem, x.undelivered].map((text) => text && h('p', { class: 'problem pre' }, text)), panel('Schedule', facts([
      ['Starts', starts(x)], ['Next start', x.paused ? badge('paused') : x.next && fullTime(x.next)], ['Last outcome', outcome(x)], ['Cron', x.cron && h('code', {}, x.cron)],
      ['Inputs checked', x.watch?.looked && time(x.watch.looked)],
      ['Reads the result of', jobLinks(x.reads)], ['Its results start', jobLinks(x.followers)]])));
    show(bottom, x.skipped && panel('Skipped starts', h('ul', {}, x.skipped.toReversed().map((s) => h('li', {}, time(s.due), ': ', s.reason)))), x.job && panel('Job', jobFacts(x.job)));
    rows = rows.length && history.inUse() && shownPage === pager.token ? await updateRuns(rows, runs, pollSignal) : runs; // none moves under the mouse
    shownPage = pager.token;
    show(chart, runs.length > 1 && columnChart({
      label: 'Duration of each run', format: duration, columns: runs.toReversed().map((r) => ({ value: elapsed(r), title: `${r.id}, ${r.status}`, kind: r.status })),
    }, time(runs.at(-1)?.submitted), time(runs[0].submitted)));
    history.fill(rows.map(runRow), 'It has no runs.');
    pager.update(page.next, `${pluralize(totals.data.total, 'run')}, ${totals.data.status.failed ?? 0} failed`);
    return undefined;
  });
}
