// The merged result of a run as folders.
import { command, copyButton } from '../command.js';
import { h } from '../element.js';
import { poll } from '../poll.js';
import { Pager, searchField, table } from '../list.js';
import { read, runPath } from '../request.js';
import { link } from '../router.js';
import { pluralize, oneLine, isTerminal, size } from '../format.js';
import { openPreview } from './preview.js';
import { head } from './run_head.js';

/** @typedef {import('../types').Entry} Entry */

/** Names need not be UTF-8, so the view keeps them as the agent has escaped them. @param {string} escaped */
function unescapeName(escaped) { return oneLine(new URLSearchParams('name=' + escaped).get('name') ?? ''); }

/** @param {import('../types').ViewContext} context */
export async function view(context) {
  const { root, params, query, signal } = context;
  const latest = await head(context, '/results');
  const basePath = `/run/${encodeURIComponent(params.run)}/results`;
  const parts = (query.get('folder') ?? '').split('/').filter(Boolean);
  const entryPath = (/** @type {string} */ name) => [...parts, name].join('/');
  const problem = h('div'), list = table('Files', ['Name', 'Size']);
  let shown = '', linked = query.get('file');
  const pager = new Pager(query, 'page', () => {
    shown = '';
    reload();
  });
  const search = searchField(context, 'Search this folder', 'Beginning of a name', () => pager.reset());
  root.append(h('p', { class: 'pre' }, link(basePath, 'result'), parts.map((p, i) => [' / ', link(basePath, unescapeName(p), '', { folder: parts.slice(0, i + 1).join('/') })])),
    h('div', { class: 'tools' }, search, copyButton(() => command('job results', ['-o', 'result', latest.run.id]))), problem, list.element, pager.element);
  const open = (/** @type {Entry} */ e) => openPreview(latest.run, e, entryPath(e.escaped), signal);

  const reload = poll(signal, problem, async (pollSignal) => {
    const { run } = latest;
    if (!run.result_sha) {
      list.fill([], isTerminal(run.status) ? 'This run has no merged files. "Logs" shows the text that it printed.' : 'The result appears here when the run has ended.');
      pager.update('', '');
    } else if (shown !== run.result_sha) {
      if (!list.inUse()) list.fill([], 'Reading the list of files…');
      const { data, next } = await read(runPath(run, 'folder'), { path: { escaped: parts.join('/') }, prefix: search.value.trim(), next_token: pager.token }, pollSignal);
      const entries = /** @type {Entry[]} */ (data.entries);
      list.fill(entries.map(row), 'No files here.');
      pager.update(next, `${data.names === data.files ? '' : pluralize(data.names, 'name') + ' with '}${pluralize(data.files, 'file')}, ${size(data.size)}`);
      entries.filter((e) => e.escaped === linked).forEach(open);
      linked = null;
    }
    shown = run.result_sha ?? '';
    return 500;
  });

  /** @param {Entry} e */
  function row(e) {
    const name = oneLine(e.name);
    const entry = e.dir ? link(basePath, name + '/', '', { folder: entryPath(e.escaped) })
      : e.link ? [name, h('span', { class: 'quiet' }, ' → ' + oneLine(e.link))] : h('button', { class: 'open', onclick: () => open(e) }, name);
    return h('tr', { 'data-key': e.escaped }, h('td', {}, entry), h('td', {}, size(e.size), e.dir && h('span', { class: 'quiet' }, ` in ${pluralize(e.files, 'file')}`)));
  }
}
