// A preview of a file of a result: text, table or picture, and where it comes from.
import { command, copyButton } from '../command.js';
import { openPanel } from '../dialog.js';
import { downloadButton, firstBytes, maxDownloadBytes } from '../download.js';
import { h, show } from '../element.js';
import { problemText } from '../problem.js';
import { lines, runPath, send } from '../request.js';
import { updateQuery } from '../router.js';
import { parseTable, sheet } from '../sheet.js';
import { atomList, partitionsLink } from '../status.js';
import { pluralize, number, oneLine, size } from '../format.js';

/** @typedef {import('../types').Entry} Entry */

/** How much of a file is shown as text, and the largest picture, in bytes. */
const maxTextBytes = 64 << 10, maxImageBytes = 20 << 20;
/** How many rows and columns of a table are shown, and how many partitions and inputs of a file's origin. */
const maxRows = 100, maxColumns = 100, maxOrigins = 10;

/** @param {string} name */
export function isPicture(name) { return /\.(png|jpe?g|gif|webp|avif|svg|bmp)$/i.test(name); }

/**
 * Shows one of some files. Buttons and the arrow keys lead to the others.
 * @param {{ id: string }} run @param {Entry[]} files @param {number} index @param {(e: Entry) => string} path Escaped. @param {AbortSignal} view
 */
export function openPreview(run, files, index, path, view) {
  const body = h('div'), position = h('span', { class: 'quiet' }), tools = h('span', { class: 'actions' });
  const step = (/** @type {number} */ by) => select((index + by + files.length) % files.length);
  const panel = openPanel({ title: '', kind: 'wide', address: { file: '' }, view }, h('div', { class: 'head' }, tools,
    files.length > 1 && h('span', { class: 'actions' }, position, h('button', { onclick: () => step(-1) }, 'Previous'), h('button', { onclick: () => step(1) }, 'Next'))), body);
  panel.dialog.addEventListener('keydown', (event) => {
    const by = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (by && !event.altKey && !body.contains(document.activeElement)) step(by); // a table scrolls with them
  });
  let current = new AbortController();

  /** @param {number} i */
  function select(i) {
    current.abort();
    [index, current] = [i, new AbortController()];
    const file = files[i], signal = AbortSignal.any([panel.signal, current.signal]);
    const content = h('div', {}, h('p', { class: 'quiet' }, 'Loading…')), origin = h('div'), problem = h('div');
    const request = (options = {}) => send('GET', runPath(run, 'merged'), { query: { path: { escaped: path(file) } }, ...options });
    updateQuery({ file: file.escaped });
    show(/** @type {Element} */ (panel.dialog.querySelector('h2')), oneLine(file.name));
    show(position, `${i + 1} of ${files.length}`);
    tools.replaceChildren(size(file.size), file.size <= maxDownloadBytes ? downloadButton(() => file.name, request, (error) => show(problem, problemText(error)))
      : h('span', { class: 'quiet' }, `Files over ${size(maxDownloadBytes)} need the command.`), copyButton(() => command('job results', ['-o', 'result', run.id])));
    body.replaceChildren(problem, content, origin);
    if (!panel.dialog.contains(document.activeElement)) panel.dialog.querySelector('button')?.focus();
    request({ signal }).then((response) => renderContent(file, response, signal)).catch(problemText).then((elements) => content.replaceChildren(h('div', {}, elements)));
    renderOrigin(run, path(file), signal).catch(problemText).then((elements) => show(origin, elements));
  }
  select(index);
}

/** @param {import('../types').Entry} file @param {Response} response @param {AbortSignal} signal */
async function renderContent({ name, size: bytes }, response, signal) {
  if (isPicture(name) && bytes <= maxImageBytes) {
    return h('img', { src: await pictureURL(name, await response.blob(), signal), alt: name, class: 'picture',
      onerror: (/** @type {{ target: Element }} */ { target }) => target.replaceWith(h('p', {}, 'This picture is damaged, or the browser does not know its format.')) });
  }
  const text = decode(new Uint8Array(await (await firstBytes(response, maxTextBytes)).arrayBuffer())).replace(/\r\n?/g, '\n');
  if (text.includes('\0')) return h('p', {}, 'This file is not text.');
  if (/\.[ct]sv$/i.test(name)) return renderTable(text, /tsv$/i.test(name) ? ['\t'] : [',', '\t', ';'], bytes > maxTextBytes);
  return [h('pre', { class: 'log', tabindex: 0 }, text), bytes > maxTextBytes && h('p', { class: 'quiet' }, `The first ${size(maxTextBytes)}.`)];
}

/**
 * A blob's URL has the page's origin, and a person may open it in a tab, where SVG runs its scripts. A data URL has no origin.
 * @param {string} name @param {Blob} bytes @param {AbortSignal} signal @returns {Promise<string>}
 */
export async function pictureURL(name, bytes, signal) {
  if (/\.svg$/i.test(name)) {
    const reader = new FileReader();
    await new Promise((resolve, reject) => {
      reader.onload = resolve;
      reader.onerror = () => reject(reader.error);
      reader.readAsDataURL(new Blob([bytes], { type: 'image/svg+xml' }));
    });
    return String(reader.result);
  }
  const url = URL.createObjectURL(new Blob([bytes], { type: 'image/png' })); // browsers tell the raster formats apart
  signal.addEventListener('abort', () => URL.revokeObjectURL(url));
  return url;
}

/** Reads text as editors and spreadsheets save it. It may end within a character. @param {Uint8Array} bytes */
function decode(bytes) {
  const encoding = { '255,254': 'utf-16le', '254,255': 'utf-16be' }[bytes.slice(0, 2).join()] ?? 'utf-8';
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes, { stream: true });
  } catch {
    return new TextDecoder('windows-1252').decode(bytes);
  }
}

/** @param {{ id: string }} run @param {string} escaped @param {AbortSignal} signal */
async function renderOrigin(run, escaped, signal) {
  const elements = [];
  const response = await send('GET', runPath(run, 'provenance'), { query: { path: { escaped }, parts: maxOrigins, atoms: maxOrigins }, signal });
  for await (const { file, part } of lines(response)) {
    if (file) {
      elements.push(h('h3', {}, `Made by ${pluralize(file.parts, 'partition')}`, file.parts > maxOrigins && `; the first ${maxOrigins}`),
        file.sha256 && h('p', { class: 'quiet' }, 'SHA-256 ', h('code', {}, file.sha256)));
    } else {
      elements.push(h('p', {}, partitionsLink(run, `Partition ${part.partition}`, { partition: String(part.partition) }), ` on ${oneLine(part.node_name || part.node)}`, part.atoms && ', from:'),
        part.atoms && atomList(part.atoms, part.atoms_total));
    }
  }
  return elements;
}

/** @param {string} text @param {string[]} separators Those that it may have. @param {boolean} truncated The file is longer. */
function renderTable(text, separators, truncated) {
  const [all] = separators.map((comma) => parseTable(text, comma)).sort((a, b) => (b[0]?.length ?? 0) - (a[0]?.length ?? 0));
  if (truncated && all.length > 1) all.pop(); // it may be incomplete
  const [heading = [], ...rows] = all.map((r) => r.slice(0, maxColumns));
  return [sheet(heading, rows, maxRows), h('p', { class: 'quiet' }, rows.length > maxRows && `The first ${maxRows} of ${pluralize(rows.length, 'row')}. `,
    truncated && `Rows and sorting cover the first ${size(maxTextBytes)} of the file. `,
    all.some((r) => r.length > maxColumns) && `The first ${number(maxColumns)} columns.`)];
}
