// Gets a token, from a provider by device code or from the user. It stays in this tab until it is closed.
import { h, show } from '../element.js';
import { problemText } from '../problem.js';
import { APIError, read, send } from '../request.js';
import { navigate, href } from '../router.js';
import { signIn, token } from '../session.js';

/** Added to the interval of polls when the provider demands it, as in RFC 8628. */
const slowDownMs = 5000;

/** Converts a duration of the API in whole seconds, such as "9m59s". @param {string} duration */
function toMs(duration) {
  return [...duration.matchAll(/(\d+)([hms])/g)].reduce((ms, [, n, unit]) => ms + Number(n) * 1000 * 60 ** 'smh'.indexOf(unit), 0);
}

/**
 * Shows a device code, and returns the secret of a token once the user has approved it.
 * @param {string} provider @param {HTMLElement} status @param {AbortSignal} signal
 * @returns {Promise<string>}
 */
async function awaitApproval(provider, status, signal) {
  const post = async (/** @type {string} */ path, /** @type {object} */ body) => (await send('POST', path, { body: { provider, ...body }, signal })).json();
  const code = await post('/acl/login/device', {});
  show(status, h('p', {}, h('a', { href: code.url, target: '_blank', rel: 'noopener noreferrer' }, `Open ${provider} in a new tab`), ' and confirm this code:'),
    h('p', {}, h('code', { style: { fontSize: '1.6rem' } }, code.user_code)), h('p', { class: 'quiet' }, 'This page then continues by itself.'));
  status.querySelector('a')?.focus();
  for (let interval = toMs(code.interval), expiry = Date.now() + toMs(code.expires_in); Date.now() < expiry;) {
    await new Promise((resolve) => { setTimeout(resolve, interval); });
    signal.throwIfAborted();
    const reply = await post('/acl/login', { device_code: code.device_code }).catch((error) => {
      if (error instanceof APIError && error.status === 503) return {}; // the code outlasts an election
      throw error;
    });
    if (reply.token) return reply.token.secret;
    if (reply.slow_down) interval += slowDownMs;
  }
  throw new Error('The code was not confirmed in time. Sign in again.');
}

/** @param {import('../types').ViewContext} place */
export async function view({ root, query, signal }) {
  const secret = h('input', { type: 'password', id: 'secret', autocomplete: 'current-password', required: true, pattern: '[ -~]+' });
  const status = h('div', { 'aria-live': 'polite' }), problem = h('div');
  let attempt = new AbortController();

  /** Signs in, and ends the attempt before. @param {(signal: AbortSignal) => Promise<string>} getSecret @param {HTMLElement} output */
  async function enter(getSecret, output) {
    attempt.abort();
    attempt = new AbortController();
    const current = AbortSignal.any([signal, attempt.signal]);
    show(status);
    show(problem);
    const before = token();
    try {
      signIn(await getSecret(current));
      await read('/acl/self');
      const back = query.get('back');
      navigate(back?.startsWith('/ui/') ? back : href('/'));
    } catch (error) {
      if (current.aborted) return;
      signIn(before);
      show(output, problemText(error));
    }
  }

  /** @type {{ name: string, device: boolean }[]} */
  const all = await read('/acl/providers', {}, signal).then((reply) => reply.data, () => []);
  if (signal.aborted) return;
  const buttons = all.filter((p) => p.device).map(({ name }) =>
    h('button', { type: 'button', class: 'main', onclick: () => enter((s) => awaitApproval(name, status, s), status) }, 'Continue with ', name));
  root.append(h('h1', {}, 'Sign in'), h('form', {
    class: 'sign-in',
    onsubmit: (/** @type {Event} */ event) => {
      event.preventDefault();
      void enter(async () => secret.value.trim(), problem);
    },
  }, buttons.length > 0 && [buttons, status], h('label', { for: 'secret' }, buttons.length ? 'Or with a token' : 'Token'), secret, problem,
  h('p', { class: 'quiet' }, 'It stays in this tab until you close it. ', h('code', {}, 'agent acl token create'), ' makes one.'),
  h('button', { class: !buttons.length && 'main' }, 'Sign in')));
  (buttons[0] ?? secret).focus();
}
