// Shows why a request failed.
import { h } from './element.js';
import { APIError } from './request.js';
import { currentURL, link } from './router.js';

/** Renders an error with its limit and hint. @param {unknown} problem */
export function problemText(problem) {
  const box = (/** @type {import('./element.js').Child[]} */ ...content) => h('div', { class: 'problem', role: 'alert' }, content);
  if (!(problem instanceof APIError)) return box(h('p', { class: 'pre' }, /** @type {Error} */ (problem).message));
  const { message, limit, hint, status } = problem;
  return box(h('p', { class: message.includes('\n') ? 'pre source' : 'pre' }, message, !message.includes(limit) && ` (limit ${limit})`),
    !message.includes(hint) && h('p', { class: 'pre' }, hint),
    (status === 401 || status === 403) && !currentURL().startsWith('/ui/sign-in') && link('/sign-in', 'Sign in with another token', '', { back: currentURL() }));
}
