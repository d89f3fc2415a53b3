// Asks for the token, which stays in this tab until it is closed.
import { h, show } from '../element.js';
import { problemText } from '../problem.js';
import { read } from '../request.js';
import { navigate, href } from '../router.js';
import { signIn } from '../session.js';

/** @param {import('../types').ViewContext} place */
export function view({ root, query }) {
  const secret = h('input', { type: 'password', id: 'secret', autocomplete: 'current-password', required: true, pattern: '[ -~]+' });
  const problem = h('div');
  root.append(h('h1', {}, 'Sign in'), h('form', {
    class: 'sign-in',
    onsubmit: async (/** @type {Event} */ event) => {
      event.preventDefault();
      signIn(secret.value.trim());
      try {
        await read('/acl/self');
        const back = query.get('back');
        navigate(back?.startsWith('/ui/') ? back : href('/'));
      } catch (error) {
        signIn('');
        show(problem, problemText(error));
      }
    },
  }, h('label', { for: 'secret' }, 'Token'), secret, problem, h('p', { class: 'quiet' }, 'It stays in this tab until you close it. ', h('code', {}, 'agent acl token create'), ' makes one.'), h('button', { class: 'main' }, 'Sign in')));
  secret.focus();
}
