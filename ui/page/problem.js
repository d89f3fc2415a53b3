// Shows why a request failed.
import { h } from './element.js';
import { Refusal } from './request.js';
import { here, link } from './router.js';

/** A problem in the agent's words, with its remedy. @param {unknown} problem */
export function problemText(problem) {
  const box = (/** @type {import('./element.js').Child[]} */ ...content) => h('div', { class: 'problem', role: 'alert' }, content);
  if (!(problem instanceof Refusal)) return box(h('p', { class: 'pre' }, /** @type {Error} */ (problem).message));
  const { message, limit, hint, status } = problem;
  return box(h('p', { class: message.includes('\n') ? 'pre source' : 'pre' }, message, !message.includes(limit) && ` (limit ${limit})`),
    !message.includes(hint) && h('p', { class: 'pre' }, hint),
    (status === 401 || status === 403) && !here().startsWith('/ui/sign-in') && link('/sign-in', 'Sign in with another token', '', { back: here() }));
}
