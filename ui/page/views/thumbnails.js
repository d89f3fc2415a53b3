// The pictures of a result's folder. Each is read when it scrolls into view.
import { h } from '../element.js';
import { runPath, send } from '../request.js';
import { oneLine, size } from '../format.js';
import { pictureURL } from './preview.js';

/** @typedef {import('../types').Entry} Entry */

/** The largest picture that gets a thumbnail, in bytes: the browser reads all of it. */
const maxBytes = 8 << 20;
/** How many are read at a time, so that polling keeps some of the browser's connections. */
const concurrency = 3;

/**
 * @param {{ id: string }} run @param {Entry[]} pictures @param {(e: Entry) => string} path
 * @param {(e: Entry) => void} open @param {AbortSignal} signal
 */
export function thumbnails(run, pictures, path, open, signal) {
  const queues = Array.from({ length: concurrency }, () => Promise.resolve());
  /** @type {Element[]} */
  const frames = pictures.map((e) => h('span', { class: 'frame quiet' }, e.size > maxBytes && 'no thumbnail'));

  /** @param {Entry} e @param {Element} frame */
  async function load(e, frame) {
    const response = await send('GET', runPath(run, 'merged'), { query: { path: { escaped: path(e) } }, signal });
    const src = await pictureURL(e.name, await response.blob(), signal);
    frame.replaceChildren(h('img', { alt: '', src, onerror: () => frame.replaceChildren('not a picture') }));
  }

  const observer = new IntersectionObserver((changes) => {
    for (const i of changes.filter((c) => c.isIntersecting).map((c) => frames.indexOf(c.target)).sort((a, b) => a - b)) {
      observer.unobserve(frames[i]);
      queues[i % concurrency] = queues[i % concurrency].then(() => load(pictures[i], frames[i])).catch(() => frames[i].replaceChildren('not readable'));
    }
  });
  signal.addEventListener('abort', () => observer.disconnect());
  pictures.forEach((e, i) => e.size <= maxBytes && observer.observe(frames[i]));
  return h('ul', { class: 'gallery', 'aria-label': 'Pictures' }, pictures.map((e, i) => h('li', {},
    h('button', { 'aria-label': oneLine(e.name), onclick: () => open(e) }, frames[i], h('span', { class: 'name', title: e.name }, oneLine(e.name))), h('small', { class: 'quiet' }, size(e.size)))));
}
