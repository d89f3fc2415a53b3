// Tables, their pages and their search fields.
import { h, show } from './element.js';
import { updateQuery } from './router.js';

/** Creates a table with a body that views fill with rows. @param {string} caption @param {string[]} heading */
export function table(caption, heading) {
  const body = h('tbody');
  const element = h('table', { class: 'list' }, h('caption', { class: 'hidden' }, caption),
    h('thead', {}, h('tr', {}, heading.map((t) => t ? h('th', { scope: 'col' }, t) : h('td')))), body);
  body.addEventListener('keydown', (event) => {
    if (event.key !== 'ArrowDown' && event.key !== 'ArrowUp') return;
    event.preventDefault();
    moveRow(event.key === 'ArrowDown' ? 1 : -1);
  });
  /** @param {HTMLElement[]} rows @param {import('./element.js').Child} emptyText */
  const fill = (rows, emptyText) => show(body, rows.length ? rows : h('tr', {}, h('td', { colspan: heading.length, class: 'quiet' }, emptyText)));
  return { element, fill, inUse: () => body.matches(':hover, :focus-within') };
}

/** Moves the focus to the next or previous row of the view, across its tables. @param {number} step */
export function moveRow(step) {
  const control = 'a, button:enabled';
  const rows = [...document.querySelectorAll('main :is(tbody tr, .card, .failure, li)')].filter((r) => r.querySelector(control));
  const index = rows.findIndex((r) => r.contains(document.activeElement));
  /** @type {HTMLElement | null | undefined} */ (rows[Math.max(index + step, 0)]?.querySelector(control))?.focus();
}

/** Buttons that turn the pages of a list. The page is part of the address. */
export class Pager {
  /** @param {URLSearchParams} query @param {string} name Of its parameter. @param {() => void} onChange */
  constructor(query, name, onChange) {
    this.name = name;
    this.onChange = onChange;
    this.token = query.get(name) ?? '';
    /** @type {string[]} */
    this.history = [];
    this.element = h('p', { class: 'tools' });
  }

  /** Returns to the first page, for another query. */
  reset() {
    this.history = [];
    this.turn('');
  }

  /** @param {string} token */
  turn(token) {
    this.token = token;
    updateQuery({ [this.name]: token });
    this.onChange();
  }

  /** @param {string} next The token of the next page. @param {string} total */
  update(next, total) {
    const nextPage = () => {
      if (this.token === next) return;
      this.history.push(this.token);
      this.turn(next);
    };
    show(this.element, h('span', { class: 'quiet' }, total),
      this.token && h('button', { 'data-key': 'back', onclick: () => this.turn(this.history.pop() ?? '') }, this.history.length ? 'Previous page' : 'First page'),
      next && h('button', { 'data-key': 'next', onclick: nextPage }, 'Next page'));
  }
}

/**
 * A field that searches when its user stops typing. The text is part of the address.
 * @param {import('./types').ViewContext} place @param {string} label @param {string} placeholder @param {() => void} onChange
 */
export function searchField({ query, signal }, label, placeholder, onChange) {
  let timer = 0;
  const field = h('input', { type: 'search', value: query.get('search'), placeholder, 'aria-label': label, spellcheck: 'false' });
  field.oninput = () => {
    clearTimeout(timer);
    timer = window.setTimeout(() => {
      if (signal.aborted) return;
      updateQuery({ search: field.value.trim() });
      onChange();
    }, 250);
  };
  return field;
}
