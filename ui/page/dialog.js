// Dialogs and toasts.
import { h, show } from './element.js';
import { updateQuery } from './router.js';

let toastTimer = 0;

/** Shows a toast, which screen readers also announce. @param {string} text */
export function toast(text) {
  const toastElement = /** @type {HTMLElement} */ (document.getElementById('said'));
  show(toastElement, text);
  clearTimeout(toastTimer);
  toastTimer = window.setTimeout(() => show(toastElement), 4000);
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
  updateQuery(address);
  dialog.addEventListener('close', () => {
    open.abort();
    updateQuery(Object.fromEntries(Object.keys(address).map((name) => [name, ''])));
  }, { signal: view });
  return { dialog, signal: AbortSignal.any([view, open.signal]) };
}
