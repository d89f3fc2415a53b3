// Column charts and meters.
import { h } from './element.js';

/**
 * A column chart. Its label is all that a screen reader gets.
 * @param {{ label: string, columns: { value: number, title: string, kind?: string }[], format: (value: number) => string }} chart
 * @param {...import('./element.js').Child} axis The labels below the columns, from left to right.
 */
export function columnChart({ label, columns, format }, ...axis) {
  const peak = Math.max(...columns.map((c) => c.value));
  return h('div', { class: 'chart' }, h('small', { class: 'quiet' }, `${label}, up to ${format(peak)}`),
    h('div', { class: 'columns', role: 'img', 'aria-label': label },
      columns.map((c) => h('span', { title: `${c.title}: ${format(c.value)}` }, c.value > 0 && h('i', { class: c.kind, style: { height: 100 * c.value / peak + '%' } })))),
    axis.length > 0 && h('div', { class: 'axis quiet' }, axis.map((text) => h('span', {}, text))));
}

/** From this share on, a meter warns. */
const nearlyFull = 0.9;

/** A bar for a part of a limit, with the same in words. @param {number} used @param {number} limit @param {import('./element.js').Child} text */
export function meter(used, limit, text) {
  const share = used && Math.min(used / limit, 1);
  return h('span', { class: 'meter' }, h('span', {}, text),
    h('span', { class: 'bar' }, share > 0 && h('span', { class: share < nearlyFull ? 'running' : 'full', style: { width: share * 100 + '%' } })));
}
