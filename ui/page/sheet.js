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

/** Returns a cell's value, or NaN for text. @param {string} cell */
function value(cell) { return Number(cell.replace(/^([+-]?)inf$/i, '$1Infinity')); }

/** In both directions, numbers come first, then text such as NaN, then empty cells. @param {string} a @param {string} b @param {number} sign */
function compareCells(a, b, sign) {
  const x = value(a), y = value(b);
  return Number(!a) - Number(!b) || Number(Number.isNaN(x)) - Number(Number.isNaN(y)) || sign * (x - y || collator.compare(a, b));
}

/**
 * Shows the first rows of a table. Sorting covers all rows.
 * @param {string[]} heading @param {string[][]} rows @param {number} limit
 * @param {{ sort?: string, onSort?: (sort: string) => void }} [order] The number of a column from 1, negative for descending.
 */
export function sheet(heading, rows, limit, { sort = '', onSort } = {}) {
  const element = h('div', { class: 'scroll', tabindex: 0 });
  const numeric = heading.map((_, i) => rows.every((r) => /^nan$/i.test(r[i]) || !Number.isNaN(value(r[i] ?? ''))) && rows.some((r) => r[i]));
  /** @param {number} by */
  function draw(by) {
    const column = Math.abs(by) - 1;
    const sorted = by ? rows.toSorted(({ [column]: a = '' }, { [column]: b = '' }) => compareCells(a, b, Math.sign(by))) : rows;
    const header = (/** @type {string} */ name, /** @type {number} */ i) => {
      const next = by === i + 1 ? -by : i + 1;
      return h('th', { scope: 'col', class: numeric[i] && 'number', 'aria-sort': i === column && (by > 0 ? 'ascending' : 'descending') },
        h('button', { onclick: () => { draw(next); onSort?.(String(next)); } }, name, h('span', { 'aria-hidden': 'true' }, i !== column ? ' ↕' : by > 0 ? ' ↑' : ' ↓')));
    };
    show(element, h('table', { class: 'sheet' }, h('thead', {}, h('tr', {}, heading.map((name, i) => name ? header(name, i) : h('td')))),
      h('tbody', {}, sorted.slice(0, limit).map((r) => h('tr', {}, r.map((cell, i) => h('td', { class: numeric[i] ? 'number nowrap' : !/\s/.test(cell) && 'nowrap' }, cell)))))));
  }
  draw(Number.parseInt(sort, 10) || 0);
  return element;
}
