// A node: how much of it is in use, and by which runs.
import { meter } from '../chart.js';
import { h, show } from '../element.js';
import { table } from '../list.js';
import { poll } from '../poll.js';
import { read } from '../request.js';
import { facts, namespaceTag, panel, progress, runLink, time } from '../status.js';
import { countPartitions, fullTime, number, oneLine, parseBytes, size } from '../format.js';
import { loadMeter, nodeActions, nodeState, withDrain } from './cluster.js';
import { updateRuns } from './run_row.js';

/** @param {import('../types').ViewContext} context */
export function view({ root, params, signal }) {
  const title = h('h1', {}, params.node), actions = h('div', { class: 'actions' }), problem = h('div'), top = h('div'), bottom = h('div');
  const work = table('Runs on the node', ['Run', 'Running here', 'Queued here', 'Partitions of the run']);
  root.append(h('div', { class: 'head' }, title, actions), problem, top, panel('Running work', work.element), bottom);
  let rows = /** @type {import('../types').RunStub[]} */ ([]);
  poll(signal, problem, async (pollSignal) => {
    const path = '/node/' + encodeURIComponent(params.node), replies = await Promise.all([read(path, {}, pollSignal), read(path + '/work', {}, pollSignal)]);
    const n = await withDrain(replies[0].data, pollSignal), use = /** @type {import('../types').NodeWork} */ (replies[1].data);
    const { cpu = 0 } = n.resources, memory = parseBytes(n.resources.memory ?? '0');
    show(title, oneLine(n.name));
    document.title = n.name + ' · Sheaf';
    show(actions, nodeActions(n));
    show(top, h('p', {}, nodeState(n)), panel('Use', facts([['Load, with queued work', loadMeter(n)],
      ['Reserved CPU', meter(use.cpu, cpu, `${number(use.cpu)} of ${number(cpu)} MHz`)],
      ['Reserved memory', meter(use.memory_bytes, memory, `${size(use.memory_bytes)} of ${size(memory)}`)]])));
    const here = use.runs.map((x) => x.run);
    rows = rows.length && work.inUse() ? await updateRuns(rows, here, pollSignal, { namespace: '*' }) : here; // none moves under the mouse
    work.fill(rows.map((run) => {
      const { assigned = 0, running = '' } = use.runs.find((x) => x.run.id === run.id) ?? {};
      return h('tr', { 'data-key': run.id }, h('td', { class: 'subject' }, runLink(run), namespaceTag(run)),
        h('td', { 'data-label': 'running' }, number(countPartitions(running))), h('td', { 'data-label': 'queued' }, number(Math.max(0, assigned - countPartitions(running)))),
        h('td', { class: 'broad' }, progress(run.partitions)));
    }), n.load ? 'Its work belongs to namespaces that you may not read.' : 'Nothing runs here.');
    show(bottom, panel('Node', facts([['Address', n.address], ['Datacenter', n.datacenter], ['Class', n.class], ['Pool', n.transient?.pool],
      ['Leaves', n.transient?.until && fullTime(n.transient.until)], ['Registered', time(n.registered)], ['Disk', n.resources.disk && size(parseBytes(n.resources.disk))],
      ['Drivers', n.drivers.map((d) => d.healthy ? d.name : `${d.name} (${d.reason})`).join(', ')], ['ID', h('code', {}, n.id)]])),
    panel('Attributes', h('div', { class: 'attributes' }, facts(Object.entries(n.attributes ?? {}).map(([name, value]) => [name, value && h('code', {}, value)])))));
  });
}
