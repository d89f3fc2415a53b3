// A preview of a file of a result: text, table or picture, and where it comes from.
import { command, copyButton } from '../command.js';
import { openPanel } from '../dialog.js';
import { downloadButton, firstBytes, maxDownloadBytes } from '../download.js';
import { h, show } from '../element.js';
import { problemText } from '../problem.js';
import { lines, runPath, send } from '../request.js';
import { atomList, partitionsLink } from '../status.js';
import { pluralize, number, oneLine, size } from '../format.js';

/** How much of a file is shown as text, and the largest picture, in bytes. */
const maxTextBytes = 64 << 10, maxImageBytes = 20 << 20;
/** How many rows and columns of a table are shown, and how many partitions and inputs of a file's origin. */
const maxRows = 100, maxColumns = 100, maxOrigins = 10;

/** @param {{ id: string }} run @param {import('../types').Entry} file @param {string} escaped Its path. @param {AbortSignal} view */
export function openPreview(run, file, escaped, view) {
  const content = h('div', {}, h('p', { class: 'quiet' }, 'Loading…')), origin = h('div'), problem = h('div');
  const failed = (/** @type {unknown} */ error) => show(problem, problemText(error));
  /** @type {() => Promise<Response>} */
  const request = () => send('GET', runPath(run, 'merged'), { query: { path: { escaped } }, signal });
  const { signal } = openPanel({ title: oneLine(file.name), kind: 'wide', address: { file: file.escaped }, view },
    h('p', { class: 'actions' }, size(file.size),
      file.size <= maxDownloadBytes ? downloadButton(() => file.name, request, failed) : h('span', { class: 'quiet' }, `Files over ${size(maxDownloadBytes)} need the command.`),
      copyButton(() => command('job results', ['-o', 'result', run.id]))),
    problem, content, origin);
  request().then((response) => renderContent(file, response, signal)).catch(problemText).then((elements) => show(content, elements));
  renderOrigin(run, escaped, signal).catch(problemText).then((elements) => show(origin, elements));
}

/** @param {import('../types').Entry} file @param {Response} response @param {AbortSignal} signal */
async function renderContent({ name, size: bytes }, response, signal) {
  if (/\.(png|jpe?g|gif|webp|avif|svg|bmp)$/i.test(name) && bytes <= maxImageBytes) {
    return h('img', { src: await pictureURL(name, await response.blob(), signal), alt: name, class: 'picture' });
  }
  const text = decode(new Uint8Array(await (await firstBytes(response, maxTextBytes)).arrayBuffer())).replace(/\r\n?/g, '\n');
  if (text.includes('\0')) return h('p', {}, 'This file is not text.');
  if (/\.[ct]sv$/i.test(name)) return renderTable(text, bytes > maxTextBytes);
  return [h('pre', { class: 'log', tabindex: 0 }, text), bytes > maxTextBytes && h('p', { class: 'quiet' }, `The first ${size(maxTextBytes)}.`)];
}

/**
 * A blob's URL has the page's origin, and a person may open it in a tab, where SVG runs its scripts. A data URL has no origin.
 * @param {string} name @param {Blob} bytes @param {AbortSignal} signal @returns {Promise<string>}
 */
async function pictureURL(name, bytes, signal) {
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

/** @param {string} text @param {boolean} truncated The file is longer. */
function renderTable(text, truncated) {
  const [all] = [',', '\t', ';'].map((comma) => parseTable(text, comma)).sort((a, b) => (b[0]?.length ?? 0) - (a[0]?.length ?? 0));
  if (truncated && all.length > 1) all.pop(); // it may be incomplete
  const [heading = [], ...rows] = all.slice(0, maxRows + 1).map((r) => r.slice(0, maxColumns));
  return [h('div', { class: 'scroll', tabindex: 0 }, h('table', { class: 'sheet' }, h('thead', {}, h('tr', {}, heading.map((c) => h(c ? 'th' : 'td', {}, c)))),
    h('tbody', {}, rows.map((r) => h('tr', {}, r.map((c) => h('td', {}, c))))))),
  h('p', { class: 'quiet' }, (truncated || all.length > maxRows + 1) && `The first ${pluralize(rows.length, 'row')}. `,
    all.some((r) => r.length > maxColumns) && `The first ${number(maxColumns)} columns.`)];
}

/** Splits a table into cells: quotes may hold commas and newlines. @param {string} text @param {string} comma */
function parseTable(text, comma) {
  /** @type {string[][]} */
  const rows = [[]];
  let cell = '', quoted = false;
  for (let i = 0; i < text.length; i++) {
    const c = text[i];
    if (quoted) {
      if (c !== '"') cell += c;
      else if (text[i + 1] === '"') cell += text[++i];
      else quoted = false;
    } else if (c === '"' && !cell) quoted = true;
    else if (c === comma || c === '\n') {
      rows[rows.length - 1].push(cell);
      cell = '';
      if (c === '\n') rows.push([]);
    } else cell += c;
  }
  if (cell) rows[rows.length - 1].push(cell);
  return rows.filter((r) => r.length);
}
