// Tables of results, which a click on a heading sorts.
import { h, show } from './element.js';

/** Splits a table into cells: quotes may hold commas and newlines. @param {string} text @param {string} comma */
export function parseTable(text, comma) {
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

const collator = new Intl.Collator('en', { numeric: true });

/** Orders numbers by value, before all text. @param {string} a @param {string} b */
function compareCells(a, b) {
  const x = Number(a), y = Number(b);
  return Number.isNaN(x) === Number.isNaN(y) ? x - y || collator.compare(a, b) : Number.isNaN(x) ? 1 : -1;
}

/**
 * Shows the first rows of a table. Sorting covers all rows, and puts empty cells last.
 * @param {string[]} heading @param {string[][]} rows @param {number} limit
 * @param {{ sort?: string, onSort?: (sort: string) => void }} [order] The number of a column from 1, negative for descending.
 */
export function sheet(heading, rows, limit, { sort = '', onSort } = {}) {
  const element = h('div', { class: 'scroll', tabindex: 0 });
  const numeric = heading.map((_, i) => rows.every((r) => !Number.isNaN(Number(r[i] ?? ''))) && rows.some((r) => r[i]));
  /** @param {number} by */
  function draw(by) {
    const column = Math.abs(by) - 1;
    const sorted = by ? rows.toSorted(({ [column]: a = '' }, { [column]: b = '' }) => Number(!a) - Number(!b) || Math.sign(by) * compareCells(a, b)) : rows;
    const header = (/** @type {string} */ name, /** @type {number} */ i) => {
      const next = by === i + 1 ? -by : i + 1;
      return h('th', { scope: 'col', class: numeric[i] && 'number', 'aria-sort': i === column && (by > 0 ? 'ascending' : 'descending') },
        h('button', { onclick: () => { draw(next); onSort?.(String(next)); } }, name, h('span', { 'aria-hidden': 'true' }, i !== column ? ' ↕' : by > 0 ? ' ↑' : ' ↓')));
    };
    show(element, h('table', { class: 'sheet' }, h('thead', {}, h('tr', {}, heading.map((name, i) => name ? header(name, i) : h('td')))),
      h('tbody', {}, sorted.slice(0, limit).map((r) => h('tr', {}, r.map((cell, i) => h('td', { class: numeric[i] && 'number' }, cell)))))));
  }
  draw(Number.parseInt(sort, 10) || 0);
  return element;
}
