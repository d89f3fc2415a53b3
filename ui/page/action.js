// Actions name the things that they touch before they change anything.
import { copyButton } from './command.js';
import { openDialog, say } from './dialog.js';
import { h, show } from './element.js';
import { refresh } from './follow.js';
import { problemText } from './problem.js';
import { needs } from './rights.js';

/**
 * @typedef {object} Action
 * @property {string} title
 * @property {import('./element.js').Child} touches
 * @property {string} verb
 * @property {boolean} [danger] It cannot be undone.
 * @property {HTMLElement[]} [fields]
 * @property {() => string} command
 * @property {() => Promise<unknown>} run
 * @property {string} done Said afterwards.
 */

/** Asks before an action, and offers the same as a command. @param {Action} action */
export function ask({ title, touches, command, verb, danger, fields, run, done }) {
  const problem = h('div');
  const go = h('button', { type: 'submit', class: danger ? 'danger' : 'main' }, verb);
  const dialog = openDialog(title, h('form', {
    onsubmit: async (/** @type {Event} */ event) => {
      event.preventDefault();
      go.disabled = true;
      try {
        await run();
        dialog.close();
        say(done);
        refresh();
      } catch (said) {
        show(problem, problemText(said));
        go.disabled = false;
        go.focus();
      }
    },
  }, h('div', {}, touches), fields, problem, h('p', { class: 'actions' }, go, copyButton(command))));
  if (!danger) (dialog.querySelector('input') ?? go).focus(); // a second Enter must not delete anything
}

/**
 * A button that asks before its action.
 * @param {string} text @param {string} capability @param {() => Action | Promise<Action>} action
 * @param {import('./element.js').Attributes} [attributes]
 */
export function actionButton(text, capability, action, attributes = {}) {
  const onclick = () => Promise.resolve(action()).then(ask, (said) => openDialog(text, problemText(said)));
  return h('button', { 'data-key': text, onclick, ...attributes, ...needs(capability) }, text + '…');
}
