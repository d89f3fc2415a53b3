// Filters that people have named. They stay in this browser.
import { openDialog, toast } from './dialog.js';
import { h, show } from './element.js';
import { link } from './router.js';

const storageKey = 'sheaf-filters';

/** @returns {Map<string, Record<string, string>>} */
function load() {
  try {
    return new Map(JSON.parse(localStorage.getItem(storageKey) ?? '[]'));
  } catch { // storage is forbidden, or holds something else
    return new Map();
  }
}

/**
 * Returns the list of saved filters, and the button that adds one.
 * @param {() => Record<string, string>} current The filter in use, as parameters of the address.
 */
export function savedFilters(current) {
  const list = h('div', { class: 'tools', role: 'group', 'aria-label': 'Saved filters' });
  const draw = () => show(list, [...load()].map(([name, query]) => h('span', { class: 'chip', 'data-key': name }, link('/', name, '', query),
    h('button', { 'aria-label': 'Forget the filter ' + name, onclick: () => change((all) => all.delete(name)) }, '×'))));

  /** @param {(all: Map<string, Record<string, string>>) => unknown} edit */
  function change(edit) {
    const all = load(); // another tab may have changed them
    edit(all);
    try {
      localStorage.setItem(storageKey, JSON.stringify([...all]));
    } catch {
      toast('This browser does not let the page save anything. Bookmark the address instead.');
    }
    draw();
  }

  function save() {
    const name = h('input', { required: true, maxlength: 60, pattern: '.*\\S.*' });
    const dialog = openDialog('Save this filter', h('form', {
      onsubmit: (/** @type {Event} */ event) => {
        event.preventDefault();
        change((all) => all.set(name.value.trim(), current()));
        dialog.close();
      },
    }, h('label', {}, 'Name', name), h('p', { class: 'actions' }, h('button', { class: 'main' }, 'Save'))));
    name.focus();
  }

  draw();
  return { list, button: h('button', { onclick: save }, 'Save filter…') };
}
