// Addresses and views. Every state of every view has an address, so that it can be sent to somebody.
import { h } from './element.js';

/** @typedef {{ path: RegExp, names: string[], load: () => Promise<{ view: import('./types').View }> }} Route */

/** Settings that links keep, because they hold for the whole page. */
const preservedParams = ['region', 'namespace'];

/** For how many milliseconds the old view stays while the next one is loaded. */
const loadingDelay = 500;

/** @type {AbortController} */
let current = new AbortController();
/** @type {Route[]} */
const routes = [];

/** @param {string} path With names for its parts, as in /run/:run. @param {Route['load']} load */
export function route(path, load) {
  const names = [...path.matchAll(/:(\w+)/g)].map((m) => m[1]);
  routes.push({ path: new RegExp('^' + path.replace(/:\w+/g, '([^/]+)') + '/?$'), names, load });
}

/** Returns the URL of a view. @param {string} path @param {Record<string, string>} [query] */
export function href(path, query = {}) {
  const all = new URLSearchParams();
  const currentParams = new URLSearchParams(location.search);
  for (const name of preservedParams) if (currentParams.get(name)) all.set(name, /** @type {string} */ (currentParams.get(name)));
  for (const [name, value] of Object.entries(query)) if (value) all.set(name, value); else all.delete(name);
  const text = all.toString();
  return '/ui' + path + (text ? '?' + text : '');
}

/** @param {string} path @param {import('./element.js').Child} text @param {string} [kind] @param {Record<string, string>} [query] */
export function link(path, text, kind = '', query = {}) { return h('a', { href: href(path, query), class: kind || undefined }, text); }

/** Returns the present address. */
export function currentURL() { return location.pathname + location.search; }

/** @param {string} address */
export function navigate(address) {
  if (address !== currentURL()) history.pushState(null, '', address);
  void render();
}

/** Changes the query of the address without leaving the view. @param {Record<string, string>} changes */
export function updateQuery(changes) {
  const url = new URL(location.href);
  for (const [name, value] of Object.entries(changes)) if (value) url.searchParams.set(name, value); else url.searchParams.delete(name);
  history.replaceState(null, '', url);
}

/** Called with the path before each view. It may return another address to show instead. @type {(path: string) => Promise<string>} */
let enter;

/** Shows the view of the present address. */
async function render() {
  current.abort();
  current = new AbortController();
  const { signal } = current;
  const root = /** @type {HTMLElement} */ (document.getElementById('view'));
  const path = location.pathname.replace(/^\/ui/, '') || '/';
  const found = routes.find((r) => r.path.test(path));
  for (const dialog of document.querySelectorAll('dialog')) dialog.remove();
  const slow = setTimeout(() => signal.aborted || root.replaceChildren(h('h1', {}, 'Loading…')), loadingDelay);
  const [redirect, module] = await Promise.all([enter(path), found?.load().catch(() => null)]);
  clearTimeout(slow);
  if (signal.aborted) return;
  if (redirect) {
    history.replaceState(null, '', redirect);
    await render();
    return;
  }
  if (!found || !module) {
    root.replaceChildren(h('h1', {}, 'Nothing here'), h('p', {}, found ? 'The agent does not answer. The page tries again. ' : 'There is no page at this address. ', link('/', 'Show all jobs')));
    if (found) reloadAfterOutage(signal);
    return;
  }
  const parts = found.path.exec(path) ?? [];
  /** @type {Record<string, string>} */
  const params = {};
  found.names.forEach((name, i) => { params[name] = decodeURIComponent(parts[i + 1]); });
  root.replaceChildren();
  if (document.activeElement === document.body) root.focus({ preventScroll: true });
  await module.view({ root, params, query: new URLSearchParams(location.search), signal });
}

/** Browsers do not repeat an import that has failed, so only a new page helps. @param {AbortSignal} signal */
function reloadAfterOutage(signal) {
  const timer = setInterval(() => fetch('/ui/', { signal, cache: 'no-store' }).then((response) => response.ok && location.reload(), () => {}), 2000);
  signal.addEventListener('abort', () => clearInterval(timer));
}

/** Follows links within the page without loading it again. @param {typeof enter} prepare */
export function start(prepare) {
  enter = prepare;
  document.addEventListener('click', (event) => {
    const a = event.target instanceof Element ? event.target.closest('a') : null;
    if (!a || event.defaultPrevented || event.button !== 0 || event.ctrlKey || event.metaKey || event.shiftKey || a.origin !== location.origin || !a.pathname.startsWith('/ui') || a.hash) return;
    event.preventDefault();
    navigate(a.pathname + a.search);
    window.scrollTo(0, 0);
  });
  window.addEventListener('popstate', () => void render());
  void render();
}
