// The merged result of a run as folders, and the outcomes of a sweep.
import { command, copyButton } from '../command.js';
import { downloadButton, maxDownloadBytes } from '../download.js';
import { h, show } from '../element.js';
import { hasCapability } from '../permissions.js';
import { problemText } from '../problem.js';
import { poll } from '../poll.js';
import { Pager, searchField, table } from '../list.js';
import { read, runPath, send } from '../request.js';
import { link } from '../router.js';
import { panel } from '../status.js';
import { pluralize, oneLine, isTerminal, size } from '../format.js';
import { isPartial, partialFiles } from './partial_results.js';
import { isPicture, openPreview } from './preview.js';
import { head } from './run_head.js';
import { sweepTable } from './sweep.js';
import { thumbnails } from './thumbnails.js';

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
  const gallery = h('div'), downloadProblem = h('div');
  const archive = downloadButton(() => `${[latest.run.id, ...parts.slice(-1).map(unescapeName)].join('-')}.zip`,
    () => send('GET', runPath(latest.run, 'archive'), { query: { path: { escaped: parts.join('/') } } }), (error) => show(downloadProblem, problemText(error)), 'Download as ZIP');
  archive.hidden = true;
  if (!parts.length && hasCapability('read-outputs')) root.append(sweepTable(latest, signal));
  const { typed } = latest.run;
  if (typed && !typed.cluster) {
    root.append(panel('Files', h('p', {}, typed.out ? ['The command writes them to ', h('code', {}, oneLine(typed.out)), ', the directory of -o.'] : 'Tasks write them in place.',
      ' For rows and sweeps, -o also gets results.csv.')));
    return;
  }
  root.append(panel('Files', h('p', { class: 'pre' }, link(basePath, 'result'), parts.map((p, i) => [' / ', link(basePath, unescapeName(p), '', { folder: parts.slice(0, i + 1).join('/') })])),
    h('div', { class: 'tools' }, search, archive, copyButton(() => command('job results', [isPartial(latest.run) && '-partial', '-o', 'result', latest.run.id]))), downloadProblem, problem, list.element, gallery, pager.element));
  /** The files of the page, in the order in which it shows them. @type {Entry[]} */
  let files = [];
  let pictureReads = new AbortController();
  const filePath = (/** @type {Entry} */ e) => entryPath(e.escaped);
  const open = (/** @type {Entry} */ e) => openPreview(latest.run, files, files.indexOf(e), filePath, signal);

  const reload = poll(signal, problem, async (pollSignal) => {
    const { run } = latest;
    if (isPartial(run)) {
      if (shown !== run.ended) {
        const { rows, next } = await partialFiles(run, pager.token, (error) => show(downloadProblem, problemText(error)), pollSignal);
        list.fill(rows, 'These partitions have written no files.');
        pager.update(next, `The unmerged outputs of ${pluralize(run.partitions.succeeded + run.partitions.reused, 'finished partition')}`);
      }
    } else if (!run.result_sha) {
      list.fill([], isTerminal(run.status) ? 'This run has no merged files. "Logs" shows the text that it printed.' : 'The result appears here when the run has ended.');
      pager.update('', '');
      [list.element.hidden, archive.hidden] = [false, true];
      gallery.replaceChildren();
    } else if (shown !== run.result_sha) {
      if (!list.inUse()) list.fill([], 'Reading the list of files…');
      const { data, next } = await read(runPath(run, 'folder'), { path: { escaped: parts.join('/') }, prefix: search.value.trim(), next_token: pager.token }, pollSignal)
        .catch((error) => {
          if (!pollSignal.aborted) list.element.hidden = true;
          throw error;
        });
      const entries = /** @type {Entry[]} */ (data.entries);
      const pictures = entries.filter((e) => !e.dir && !e.link && isPicture(e.name)), others = entries.filter((e) => !pictures.includes(e));
      files = others.filter((e) => !e.dir && !e.link).concat(pictures);
      list.fill(others.map(row), 'No files here.');
      list.element.hidden = !others.length && pictures.length > 0;
      pictureReads.abort();
      pictureReads = new AbortController();
      gallery.replaceChildren(pictures.length ? thumbnails(run, pictures, filePath, open, AbortSignal.any([signal, pictureReads.signal])) : '');
      archive.hidden = !data.files || Boolean(search.value.trim());
      archive.disabled = data.size > maxDownloadBytes;
      archive.title = archive.disabled ? `Folders over ${size(maxDownloadBytes)} need the command.` : '';
      pager.update(next, `${data.names === data.files ? '' : pluralize(data.names, 'name') + ' with '}${pluralize(data.files, 'file')}, ${size(data.size)}`);
      files.filter((e) => e.escaped === linked).forEach(open);
      linked = null;
    }
    shown = run.result_sha ?? run.ended ?? '';
    search.hidden = !run.result_sha;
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
