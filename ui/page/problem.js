// Shows why a request failed.
import { h } from './element.js';
import { APIError } from './request.js';
import { currentURL, link } from './router.js';
import { token } from './session.js';

/** Renders an error with its limit and hint. @param {unknown} problem */
export function problemText(problem) {
  const kind = problem instanceof APIError && problem.status === 404 ? 'problem gone' : 'problem';
  const box = (/** @type {import('./element.js').Child[]} */ ...content) => h('div', { class: kind, role: 'alert' }, content);
  if (!(problem instanceof APIError)) return box(h('p', { class: 'pre' }, /** @type {Error} */ (problem).message));
  const { message, limit, hint, status } = problem;
  const elsewhere = !currentURL().startsWith('/ui/sign-in'), signIn = (/** @type {string} */ text) => link('/sign-in', text, '', { back: currentURL() });
  // The hint is for the command line.
  if (status === 401 && (token() || !elsewhere)) return box(h('p', { class: 'pre' }, message), elsewhere && signIn('Sign in again'));
  return box(h('p', { class: message.includes('\n') ? 'pre source' : 'pre' }, message, !message.includes(limit) && ` (limit ${limit})`),
    !message.includes(hint) && h('p', { class: 'pre' }, hint),
    (status === 401 || status === 403) && elsewhere && signIn('Sign in with another token'));
}
