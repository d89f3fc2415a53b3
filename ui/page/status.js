// States, times, links and facts, as all views show them.
import { h } from './element.js';
import { link } from './router.js';
import { setting } from './session.js';
import { fullTime, number, oneLine, shapes, size, relativeTime } from './format.js';

/** @param {string} state @param {string} [text] */
export function badge(state, text = state) { return h('span', { class: 'badge ' + state }, h('span', { 'aria-hidden': 'true' }, (shapes[state] ?? '·') + ' '), text); }

/** @param {string | undefined} timestamp */
export function time(timestamp) { return timestamp ? h('time', { datetime: timestamp, title: fullTime(timestamp) }, relativeTime(timestamp)) : '–'; }

/** The states in the order in which a bar shows them. */
export const barOrder = /** @type {const} */ (['succeeded', 'reused', 'failed', 'cancelled', 'running', 'assigned', 'pending']);

/** A bar with a part for each state, and the exact numbers in words. @param {import('./types').Counts} counts */
export function progress(counts) {
  const done = counts.succeeded + counts.reused;
  const words = barOrder.filter((s) => counts[s]).map((s) => `${number(counts[s])} ${s}`).join(', ');
  const bar = h('span', { class: 'bar', role: 'img', 'aria-label': words || 'no partitions yet', title: words });
  for (const state of barOrder) {
    if (!counts[state]) continue;
    const part = h('span', { class: state });
    part.style.flexGrow = String(counts[state]);
    bar.append(part);
  }
  return h('span', { class: 'progress' }, bar, h('span', { class: 'figures' }, counts.total ? `${number(done)} of ${number(counts.total)}` : '–', counts.failed > 0 && h('b', {}, ` · ${number(counts.failed)} failed`),
    counts.running > 0 && ` · ${number(counts.running)} running`));
}

/** Names the default namespace only if the address names one. @param {string} name */
function namespaceQuery(name) { return { namespace: name === 'default' && !setting('namespace') ? '' : name }; }

/** @param {{ id: string, namespace: string }} run @param {import('./element.js').Child} text */
export function runLink(run, text = run.id) { return link('/run/' + encodeURIComponent(run.id), text, '', namespaceQuery(run.namespace)); }

/** @param {{ namespace: string }} owner */
export function namespaceTag({ namespace }) { return namespace !== 'default' && h('span', { class: 'tag' }, namespace); }

/** The parameters of a run in words. @param {{ params?: Record<string, string> }} run */
export function paramsText({ params = {} }) { return oneLine(Object.entries(params).map((pair) => pair.join('=')).join(' ')); }

/** @param {{ params?: Record<string, string> }} run */
export function paramsTag(run) { return run.params && h('span', { class: 'tag params', title: paramsText(run) }, paramsText(run)); }

/** @param {{ name: string, namespace: string }} job */
export function standingLink({ name, namespace }) { return link('/standing/' + encodeURIComponent(name), name, '', namespaceQuery(namespace)); }

/** @param {{ id: string }} run @param {import('./element.js').Child} text @param {Record<string, string>} query */
export function partitionsLink(run, text, query) { return link(`/run/${encodeURIComponent(run.id)}/partitions`, text, '', query); }

/** Lists the facts that have a value. @param {[string, import('./element.js').Child][]} all */
export function facts(all) {
  return h('dl', { class: 'facts' }, all.filter(([, value]) => value).map(([name, value]) => h('div', { 'data-key': name }, h('dt', {}, name), h('dd', {}, value))));
}

/** Like facts, in large type. @param {[string, string][]} all */
export function figures(all) { return h('div', { class: 'large' }, facts(all)); }

/** A titled part of a view. @param {string} title @param {...import('./element.js').Child} content */
export function panel(title, ...content) { return h('section', { class: 'panel', 'aria-label': title }, h('h2', {}, title), content); }

/** Lists the first inputs of a partition. @param {{ path: string, size: number }[]} atoms @param {number} total */
export function atomList(atoms, total) {
  return h('ul', { class: 'files' }, atoms.map((a) => h('li', {}, h('code', {}, oneLine(a.path)), ' ', h('span', { class: 'quiet' }, size(a.size)))),
    total > atoms.length && h('li', { class: 'quiet' }, `and ${number(total - atoms.length)} more`));
}
