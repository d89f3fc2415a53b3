// The command that does the same as an action of the page.
import { openDialog, toast } from './dialog.js';
import { h } from './element.js';
import { setting } from './session.js';

/** Quotes a word for a shell, if it needs that. @param {string} word */
export function shellQuote(word) { return /^[\w.,:/@%+=-]+$/.test(word) ? word : "'" + word.replaceAll("'", `'\\''`) + "'"; }

/**
 * Returns a command line for the page's region.
 * @param {string} name As in "job stop". @param {(string | false)[]} args @param {string} [namespace]
 */
export function command(name, args, namespace = setting('namespace')) {
  const scopeFlags = [];
  if (setting('region')) scopeFlags.push('-region', setting('region'));
  if (namespace && namespace !== 'default' && namespace !== '*') scopeFlags.push('-namespace', namespace);
  return ['agent', name, ...[...scopeFlags, ...args].filter((a) => a !== false).map(shellQuote)].join(' ');
}

/** A button that copies a command to the clipboard. @param {() => string} line */
export function copyButton(line) {
  return h('button', {
    type: 'button',
    onclick: async () => {
      try {
        await navigator.clipboard.writeText(line());
        toast('Copied: ' + line().slice(0, 200));
      } catch { // browsers allow it only over HTTPS and on localhost
        openDialog('Copy this command', h('pre', { tabindex: 0 }, line()));
      }
    },
  }, 'Copy as command');
}
