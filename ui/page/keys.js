// The keyboard. Every view registers its keys while it is shown, and "?" lists them.
import { h } from './element.js';
import { openDialog } from './dialog.js';

/** @typedef {{ keys: string, description: string, run: () => void }} Shortcut */

/** @type {Set<Shortcut>} */
const shortcuts = new Set();
let typed = '';
let typedAt = 0;

/**
 * Adds a shortcut until the signal ends. keys are one or two characters, such as "f" or "g j", or the name of a key.
 * @param {string} keys @param {string} description @param {() => void} run @param {AbortSignal} [signal]
 */
export function onKeys(keys, description, run, signal) {
  const shortcut = { keys, description, run };
  shortcuts.add(shortcut);
  signal?.addEventListener('abort', () => shortcuts.delete(shortcut));
}

/** @param {EventTarget | null} target */
function isTextInput(target) {
  return target instanceof HTMLElement && (target.matches('input:not([type=checkbox]), textarea, select') || target.isContentEditable);
}

/** Listens to the keys of the page. */
export function listen() {
  document.addEventListener('keydown', (event) => {
    if (event.ctrlKey || event.altKey || event.metaKey || document.querySelector('dialog[open]')) return;
    if (isTextInput(event.target)) {
      if (event.key !== 'Escape') return;
      event.preventDefault(); // it would clear a search
      /** @type {HTMLElement} */ (event.target).blur();
      return;
    }
    const now = Date.now();
    const sequence = now - typedAt < 1000 ? typed + ' ' + event.key : '';
    typed = event.key;
    typedAt = now;
    const found = [...shortcuts].findLast((s) => s.keys === sequence) ?? [...shortcuts].findLast((s) => s.keys === event.key);
    if (!found) return;
    event.preventDefault();
    typed = '';
    found.run();
  });
}

/** Shows the keys of the present view. */
export function listKeys() {
  const rows = [...shortcuts].map((s) => h('tr', {}, h('td', {}, s.keys.split(' ').map((k) => [h('kbd', {}, k), ' '])), h('td', {}, s.description)));
  openDialog('Keys', h('table', { class: 'keys' }, h('tbody', {}, rows)));
}
