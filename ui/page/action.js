// Actions show their impact and ask for confirmation before they change anything.
import { copyButton } from './command.js';
import { openDialog, toast } from './dialog.js';
import { h, show } from './element.js';
import { refresh } from './poll.js';
import { problemText } from './problem.js';
import { requireCapability } from './permissions.js';

/**
 * @typedef {object} Action
 * @property {string} title
 * @property {import('./element.js').Child} impact
 * @property {string} verb
 * @property {boolean} [danger] It cannot be undone.
 * @property {HTMLElement[]} [fields]
 * @property {() => string} command
 * @property {(isRepeat: boolean) => Promise<unknown>} run A repeat follows a failure, which may have been a lost response. Text replaces done.
 * @property {string} done The toast after it has succeeded.
 */

/** Asks to confirm an action, and offers the same as a command. @param {Action} action */
export function confirmAction({ title, impact, command, verb, danger, fields, run, done }) {
  const problem = h('div');
  let attempts = 0;
  const confirmButton = h('button', { type: 'submit', class: danger ? 'danger' : 'main' }, verb);
  const dialog = openDialog(title, h('form', {
    onsubmit: async (/** @type {Event} */ event) => {
      event.preventDefault();
      confirmButton.disabled = true;
      try {
        const outcome = await run(attempts++ > 0);
        dialog.close();
        toast(typeof outcome === 'string' ? outcome : done);
        refresh();
      } catch (error) {
        show(problem, problemText(error));
        confirmButton.disabled = false;
        confirmButton.focus();
      }
    },
  }, h('div', {}, impact), fields, problem, h('p', { class: 'actions' }, confirmButton, copyButton(command))));
  if (!danger) (dialog.querySelector('input') ?? confirmButton).focus(); // a second Enter must not delete anything
}

/**
 * A button that asks to confirm its action.
 * @param {string} text @param {string} capability @param {() => Action | Promise<Action>} action
 * @param {import('./element.js').Attributes} [attributes]
 */
export function actionButton(text, capability, action, attributes = {}) {
  const onclick = () => Promise.resolve(action()).then(confirmAction, (error) => openDialog(text, problemText(error)));
  return h('button', { 'data-key': text, onclick, ...attributes, ...requireCapability(capability) }, text + '…');
}
