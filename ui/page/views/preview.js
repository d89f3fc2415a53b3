// A look into a file of a result: text, table or picture, and where it comes from.
import { command, copyButton } from '../command.js';
import { openPanel } from '../dialog.js';
import { downloadButton, firstBytes, largestDownload } from '../download.js';
import { h, show } from '../element.js';
import { problemText } from '../problem.js';
import { lines, runPath, send } from '../request.js';
import { atomList, partitionsLink } from '../status.js';
import { counted, number, oneLine, size } from '../words.js';

/** How much of a file is shown as text, and the largest picture, in bytes. */
const textShown = 64 << 10, pictureShown = 20 << 20;
/** How many rows and columns of a table are shown, and how many partitions and inputs of a file's origin. */
const rowsShown = 100, columnsShown = 100, originsShown = 10;

/** @param {{ id: string }} run @param {import('../types').Entry} file @param {string} escaped Its path. @param {AbortSignal} view */
export function openPreview(run, file, escaped, view) {
  const content = h('div', {}, h('p', { class: 'quiet' }, 'Loading…')), origin = h('div'), problem = h('div');
  const failed = (/** @type {unknown} */ said) => show(problem, problemText(said));
  /** @type {() => Promise<Response>} */
  const request = () => send('GET', runPath(run, 'merged'), { query: { path: { escaped } }, signal });
  const { signal } = openPanel({ title: oneLine(file.name), kind: 'wide', address: { file: file.escaped }, view },
    h('p', { class: 'actions' }, size(file.size),
      file.size <= largestDownload ? downloadButton(() => file.name, request, failed) : h('span', { class: 'quiet' }, `Files over ${size(largestDownload)} need the command.`),
      copyButton(() => command('job results', ['-o', 'result', run.id]))),
    problem, content, origin);
  request().then((response) => contentOf(file, response, signal)).catch(problemText).then((look) => show(content, look));
  originOf(run, escaped, signal).catch(problemText).then((look) => show(origin, look));
}

/** @param {import('../types').Entry} file @param {Response} response @param {AbortSignal} signal */
async function contentOf({ name, size: bytes }, response, signal) {
  if (/\.(png|jpe?g|gif|webp|avif|svg|bmp)$/i.test(name) && bytes <= pictureShown) {
    return h('img', { src: await pictureURL(name, await response.blob(), signal), alt: name, class: 'picture' });
  }
  const text = decode(new Uint8Array(await (await firstBytes(response, textShown)).arrayBuffer())).replace(/\r\n?/g, '\n');
  if (text.includes('\0')) return h('p', {}, 'This file is not text.');
  if (/\.[ct]sv$/i.test(name)) return sheet(text, bytes > textShown);
  return [h('pre', { class: 'log', tabindex: 0 }, text), bytes > textShown && h('p', { class: 'quiet' }, `The first ${size(textShown)}.`)];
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
async function originOf(run, escaped, signal) {
  const look = [];
  const response = await send('GET', runPath(run, 'provenance'), { query: { path: { escaped }, parts: originsShown, atoms: originsShown }, signal });
  for await (const { file, part } of lines(response)) {
    if (file) {
      look.push(h('h3', {}, `Made by ${counted(file.parts, 'partition')}`, file.parts > originsShown && `; the first ${originsShown}`),
        file.sha256 && h('p', { class: 'quiet' }, 'SHA-256 ', h('code', {}, file.sha256)));
    } else {
      look.push(h('p', {}, partitionsLink(run, `Partition ${part.partition}`, { partition: String(part.partition) }), ` on ${oneLine(part.node_name || part.node)}`, part.atoms && ', from:'),
        part.atoms && atomList(part.atoms, part.atoms_total));
    }
  }
  return look;
}

/** @param {string} text @param {boolean} cut The file goes on. */
function sheet(text, cut) {
  const [all] = [',', '\t', ';'].map((comma) => cellsOf(text, comma)).sort((a, b) => (b[0]?.length ?? 0) - (a[0]?.length ?? 0));
  if (cut && all.length > 1) all.pop(); // it may be incomplete
  const [heading = [], ...rows] = all.slice(0, rowsShown + 1).map((r) => r.slice(0, columnsShown));
  return [h('div', { class: 'scroll', tabindex: 0 }, h('table', { class: 'sheet' }, h('thead', {}, h('tr', {}, heading.map((c) => h(c ? 'th' : 'td', {}, c)))),
    h('tbody', {}, rows.map((r) => h('tr', {}, r.map((c) => h('td', {}, c))))))),
  h('p', { class: 'quiet' }, (cut || all.length > rowsShown + 1) && `The first ${counted(rows.length, 'row')}. `,
    all.some((r) => r.length > columnsShown) && `The first ${number(columnsShown)} columns.`)];
}

/** Splits a table into cells: quotes may hold commas and newlines. @param {string} text @param {string} comma */
function cellsOf(text, comma) {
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
