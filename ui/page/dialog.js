// Dialogs, and short messages in the corner.
import { h, show } from './element.js';
import { remember } from './router.js';

let fading = 0;

/** Says something in the corner of the page, also to screen readers. @param {string} text */
export function say(text) {
  const corner = /** @type {HTMLElement} */ (document.getElementById('said'));
  show(corner, text);
  clearTimeout(fading);
  fading = window.setTimeout(() => show(corner), 4000);
}

/**
 * Opens a dialog. Escape closes it, and the focus returns to where it was.
 * @param {string} title @param {...import('./element.js').Child} content
 */
export function openDialog(title, ...content) {
  const id = 'dialog-' + document.querySelectorAll('dialog').length; // a dialog may open another one
  const dialog = h('dialog', { 'aria-labelledby': id },
    h('div', { class: 'head' }, h('h2', { id }, title), h('button', { onclick: () => dialog.close() }, 'Close')), content);
  dialog.addEventListener('close', () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/**
 * Opens a dialog that is part of the address. The signal ends when it closes or the view ends.
 * @param {{ title: string, kind: 'wide' | 'drawer', address: Record<string, string>, view: AbortSignal }} panel
 * @param {...import('./element.js').Child} content
 */
export function openPanel({ title, kind, address, view }, ...content) {
  const dialog = openDialog(title, content), open = new AbortController();
  dialog.classList.add(kind);
  remember(address);
  dialog.addEventListener('close', () => {
    open.abort();
    remember(Object.fromEntries(Object.keys(address).map((name) => [name, ''])));
  }, { signal: view });
  return { dialog, signal: AbortSignal.any([view, open.signal]) };
}
