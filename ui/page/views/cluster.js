// Nodes, pools, servers and regions: how full they are, and why they reject work.
import { actionButton } from '../action.js';
import { meter } from '../chart.js';
import { command } from '../command.js';
import { h, show } from '../element.js';
import { poll } from '../poll.js';
import { Pager, table } from '../list.js';
import { read, runPath, send } from '../request.js';
import { aclEnabled, missingCapabilityMessage, hasCapability } from '../permissions.js';
import { link } from '../router.js';
import { badge, namespaceTag, panel, runLink } from '../status.js';
import { duration, parseBytes, pluralize, number, oneLine, singleCopies, size } from '../format.js';

/** @typedef {import('../types').Node} Node */
/** @typedef {import('../action.js').Action} Action */

const perPage = 50;
/** Milliseconds between reads of things that seldom change. */
const slowInterval = 5000;
/** As `agent node drain` sends it. */
const drainDeadline = '1h0m0s';
/** The runs that have partitions to place, or none on a node, and how many of them are explained. */
const unplaced = 'partitions.pending > 0 || partitions.assigned + partitions.running == 0', maxExplained = 5;

/** @param {import('../types').ViewContext} place */
export function view({ root, query, signal }) {
  /** @param {string} title @param {string} capability @param {HTMLElement[]} content @param {Parameters<typeof poll>[2]} load */
  function section(title, capability, content, load) {
    const problem = h('div');
    root.append(panel(title, problem, hasCapability(capability) ? content : h('p', { class: 'quiet' }, missingCapabilityMessage(capability))));
    return hasCapability(capability) ? poll(signal, problem, load) : () => {};
  }
  root.append(h('h1', {}, 'Cluster'));

  const nodes = table('Nodes', ['Node', 'Status', 'Load', 'Resources', 'Drivers', '']), pager = new Pager(query, 'page', () => reload());
  const reload = section('Nodes', 'read-nodes', [nodes.element, pager.element], async (pollSignal) => {
    const { data, next, total, troubled } = await read('/nodes', { troubled_first: true, per_page: perPage, next_token: pager.token }, pollSignal);
    nodes.fill((await Promise.all(/** @type {Node[]} */ (data).map((n) => withDrain(n, pollSignal)))).map(nodeRow), 'No client has joined yet.');
    pager.update(next, pluralize(total, 'node') + (troubled ? `; ${pluralize(troubled, 'needs', 'need')} a look` : ''));
  });

  const copies = h('div');
  section('Copies', 'read-nodes', [copies], async (pollSignal) => {
    show(copies, copyReport((await read('/copies', {}, pollSignal)).data));
    return slowInterval;
  });

  const pools = table('Pools', ['Pool', 'Wanted', 'Queued', 'Running', 'State']);
  section('Pools', 'read-nodes', [pools.element], async (pollSignal) => {
    pools.fill((await read('/pools', {}, pollSignal)).data.map(poolRow), 'There are no pools. A pool starts nodes when work waits for them.');
    return slowInterval;
  });

  // Nodes serve all namespaces, so neither the chosen one nor the token's capabilities there matter.
  const waiting = h('div'), waitingProblem = h('div');
  root.append(panel('Runs that wait', waitingProblem, waiting));
  poll(signal, waitingProblem, async (pollSignal) => {
    const { data, next } = await read('/jobs', { namespace: '*', status: 'unfinished', filter: unplaced, newest: true, per_page: maxExplained }, pollSignal);
    const items = await Promise.all(/** @type {import('../types').RunStub[]} */ (data).map(async (run) => {
      const reason = /** @type {import('../types').Explanation} */ ((await read(runPath(run, 'explain'), { namespace: run.namespace }, pollSignal)).data);
      return h('li', { 'data-key': run.id }, runLink(run), namespaceTag(run), ': ', reason.reasons.filter((r) => !r.name).map((r) => r.what).join('; '));
    }));
    show(waiting, items.length ? h('ul', { class: 'pre' }, items) : h('p', { class: 'quiet' }, aclEnabled() ? 'None in the namespaces that you may read.' : 'None.'),
      next && link('/', 'Show all that wait', '', { namespace: '*', only: 'unfinished', search: unplaced }));
    return slowInterval;
  });

  const servers = table('Servers', ['Server', 'State', 'Address', 'Version']), tolerance = h('p', { class: 'quiet' });
  section('Servers', 'read-operator', [servers.element, tolerance], async (pollSignal) => {
    const { data } = await read('/operator/autopilot/state', {}, pollSignal);
    servers.fill(data.servers.map(serverRow), '');
    show(tolerance, `${pluralize(data.failure_tolerance, 'server')} may fail without an outage.`);
    return slowInterval;
  });

  const regions = table('Regions', ['Region', 'State', 'Servers', 'Round trip']);
  section('Regions', 'read-agent', [regions.element], async (pollSignal) => {
    regions.fill((await read('/regions/status', {}, pollSignal)).data.map(regionRow), 'This cluster is not in a federation.');
    return slowInterval;
  });
}

/** @param {import('../types').CopyReport} r */
function copyReport(r) {
  const lost = r.lost && r.lost.runs + r.lost.uploads > 0 && losses(r.lost);
  if (!r.reasons?.length) {
    return lost || h('p', { class: 'quiet' }, r.active ? 'Every result and upload is on two clients.' : 'Results have one copy. A second needs two clients of this release.');
  }
  return [lost, h('p', {}, `${pluralize(r.runs, 'run')} and ${pluralize(r.uploads, 'upload')} have only one copy.`, r.repair_rate > 0 && ` Copying at ${size(r.repair_rate)}/s.`),
    h('ul', {}, r.reasons.map((c) => h('li', { 'data-key': c.code }, singleCopies(c))))];
}

/** @param {import('../types').Losses} lost */
function losses({ runs, uploads, named = [] }) {
  return h('p', {}, badge('down', 'lost'), ` ${pluralize(runs, 'run')} and ${pluralize(uploads, 'upload')} have no copy on a client that is up`,
    named.map((run, i) => [i ? ', ' : ': ', runLink(run), namespaceTag(run)]), named.length > 0 && runs > named.length && `, ${number(runs - named.length)} more`, '.');
}

/** @param {import('../types').Server} s */
function serverRow(s) {
  return h('tr', { 'data-key': s.id }, h('td', {}, oneLine(s.name || s.id), s.leader && h('b', {}, ' leader')),
    h('td', {}, s.health?.healthy ?? s.alive ? badge('ready', 'healthy') : badge('down', 'not healthy')), h('td', {}, s.address), h('td', {}, s.version));
}

/** @param {import('../types').FederatedRegion} r */
function regionRow(r) {
  const reason = r.problem || r.not_accepted;
  return h('tr', { 'data-key': r.name }, h('td', {}, r.name, r.here && h('b', {}, ' this one')),
    h('td', {}, r.reachable ? badge('ready', 'reachable') : badge('down', 'unreachable'), reason && h('span', { class: 'why', title: reason }, reason)),
    h('td', { 'data-label': 'servers' }, r.servers.length), h('td', {}, r.round_trip_ms ? duration(Math.max(r.round_trip_ms, 1)) : '–'));
}

/** @param {import('../types').Pool} p */
function poolRow(p) {
  const { report } = p, problem = report?.paused || report?.failures;
  return h('tr', { 'data-key': p.name }, h('td', {}, h('b', {}, p.name), h('small', { class: 'quiet nowrap' }, `${pluralize(p.node.cores, 'core')} · ${size(parseBytes(p.node.memory))}`)),
    h('td', { 'data-label': 'wanted' }, number(p.desired)), h('td', { 'data-label': 'queued' }, report ? number(report.queued + report.starting) : '–'),
    h('td', { 'data-label': 'running' }, meter(p.nodes.length, p.max, `${number(p.nodes.length)} of at most ${number(p.max)}`)),
    h('td', { class: 'broad' }, p.summary, problem && report.message ? h('span', { class: 'why', title: report.message }, report.message) : null));
}

/** @param {Node} n */
function isDraining(n) { return Boolean(n.drain && !n.drain.done); }

/** Adds the progress of its drain to a node. @param {Node} n @param {AbortSignal} signal @returns {Promise<Node>} */
export async function withDrain(n, signal) {
  return isDraining(n) ? { ...n, progress: (await read(`/node/${encodeURIComponent(n.id)}/drain`, {}, signal)).data } : n;
}

/** @param {Node} n */
export function nodeState(n) {
  const left = n.progress && [`${pluralize(n.progress.running, 'execution')} and ${pluralize(n.progress.outputs, 'output')} left`, ...n.progress.waiting].join('; ');
  const reason = left || n.refuses || n.avoided && 'avoided: ' + n.avoided, isEmpty = n.drain?.done && !n.eligible;
  return [n.status === 'down' ? badge('down') : isDraining(n) ? badge('running', 'draining')
    : n.eligible && !n.refuses ? badge('ready') : badge('paused', isEmpty ? 'empty' : 'no new work'), reason && h('span', { class: 'why', title: reason }, reason)];
}

/** @param {Node} n */
export function loadMeter({ load = 0, bottleneck }) { return meter(load, 1, load >= 1 ? 'full' + (bottleneck ? ': ' + bottleneck : '') : load ? `${Math.ceil(load * 100)} %` : 'idle'); }

/** @param {Node} n */
export function nodeActions(n) {
  const draining = isDraining(n);
  return [!draining && actionButton(n.eligible ? 'No new work' : 'Give it work', 'write-nodes', () => eligibility(n), { 'data-key': 'eligibility' }),
    n.status === 'ready' && actionButton(draining ? 'Cancel drain' : 'Drain', 'write-nodes', () => drain(n, draining), { 'data-key': 'drain' })];
}

/** @param {Node} n */
function nodeRow(n) {
  const cores = Number(n.attributes?.['cpu.cores']);
  return h('tr', { 'data-key': n.id },
    h('td', { class: 'subject' }, link('/node/' + encodeURIComponent(n.id), oneLine(n.name)), n.transient && h('span', { class: 'tag' }, n.transient.pool), h('small', { class: 'quiet nowrap' }, n.address)),
    h('td', {}, nodeState(n)), h('td', {}, loadMeter(n)),
    h('td', { class: 'nowrap' }, [cores ? pluralize(cores, 'core') : n.resources.cpu && `${number(n.resources.cpu)} MHz`, n.resources.memory && size(parseBytes(n.resources.memory))].filter(Boolean).join(' · ')),
    h('td', {}, n.drivers.filter((d) => d.healthy).map((d) => d.name).join(', '),
      n.drivers.filter((d) => !d.healthy).map((d) => h('span', { class: 'why', title: d.reason }, `✕ ${d.name}: ${d.reason}`))),
    h('td', { class: 'buttons' }, nodeActions(n)));
}

/** @param {Node} n @returns {Action} */
function eligibility({ id, name, eligible }) {
  return {
    title: `Give ${name} ${eligible ? 'no new work' : 'work again'}`, verb: eligible ? 'Stop new work' : 'Give it work', done: 'Changed ' + name,
    impact: eligible ? 'Running partitions go on. New ones are placed on other nodes.' : 'Partitions may be placed on the node again.',
    command: () => command('node eligibility', [eligible ? '-disable' : '-enable', id], ''),
    run: () => send('POST', `/node/${encodeURIComponent(id)}/eligibility`, { body: { eligible: !eligible } }),
  };
}

/** @param {Node} n @param {boolean} cancel @returns {Promise<Action>} */
async function drain({ id, name }, cancel) {
  const path = `/node/${encodeURIComponent(id)}/drain`, { running, outputs } = (await read(path)).data;
  return {
    title: (cancel ? 'Cancel the drain of ' : 'Drain ') + name, verb: cancel ? 'Cancel the drain' : 'Drain', done: 'Changed ' + name,
    impact: cancel ? 'The node gets work again.' : `It gets no new work. ${pluralize(running, 'execution')} may continue for an hour, and ${pluralize(outputs, 'output')} will move to other nodes.`,
    command: () => command('node drain', [cancel && '-cancel', id], ''),
    run: async (isRepeat) => isRepeat && cancel && !(await read(path)).data.node.drain
      || send('POST', path, { body: { cancel: cancel || undefined, deadline: drainDeadline } }),
  };
}
