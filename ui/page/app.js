// Starts the page: its bar, its keys and its views.
import { h, show } from './element.js';
import { listKeys, listen, onKeys } from './keys.js';
import { moveRow } from './list.js';
import { read } from './request.js';
import { aclEnabled, loadPermissions, lockedOut, ownNamespace } from './permissions.js';
import { navigate, currentURL, href, link, route, start } from './router.js';
import { setting, signIn, token } from './session.js';

/** The main views, with the key that follows g. @type {[string, string, string][]} */
const mainViews = [['/', 'Jobs', 'j'], ['/pipelines', 'Pipelines', 'p'], ['/cluster', 'Cluster', 'c'], ['/usage', 'Usage', 'u'], ['/new', 'New run', 'n']];

route('/', () => import('./views/jobs.js'));
route('/run/:run', () => import('./views/run.js'));
route('/run/:run/partitions', () => import('./views/partitions.js'));
route('/run/:run/timeline', () => import('./views/timeline.js'));
route('/run/:run/results', () => import('./views/results.js'));
route('/pipelines', () => import('./views/pipelines.js'));
route('/standing/:name', () => import('./views/standing_job.js'));
route('/node/:node', () => import('./views/node.js'));
route('/usage', () => import('./views/usage.js'));
route('/cluster', () => import('./views/cluster.js'));
route('/new', () => import('./views/new.js'));
route('/sign-in', () => import('./views/sign_in.js'));

const bar = /** @type {HTMLElement} */ (document.getElementById('bar'));
const brand = h('span'), nav = h('nav', { 'aria-label': 'Views' }), scopeSelects = h('span', { class: 'places' }), account = h('span', { class: 'places' });
bar.append(brand, nav, scopeSelects, account);

/** Returns the main view that a path belongs to. @param {string} path */
function mainPath(path) { return /^\/(run|standing)\//.test(path) ? '/' : path.startsWith('/node/') ? '/cluster' : path; }

/** Prepares the page for a view. It returns another address if that must come first. @param {string} path */
async function enter(path) {
  const current = mainViews.find(([to]) => to === mainPath(path));
  document.title = current ? current[1] + ' · Sheaf' : 'Sheaf';
  show(brand, link('/', [h('img', { src: '/ui/icon.svg', alt: '', width: 22, height: 22 }), 'Sheaf'], 'brand'));
  show(nav, mainViews.map((view) => h('a', { href: href(view[0]), 'aria-current': view === current && 'page' }, view[1])));
  if (await loadPermissions()) void showScopeSelects();
  const signOut = () => {
    signIn('');
    navigate(href('/sign-in', { namespace: '' })); // the next token may belong to another
  };
  show(account, h('button', { class: 'with-keyboard', onclick: listKeys }, 'Keys'),
    token() ? h('button', { onclick: signOut }, 'Sign out') : aclEnabled() && path !== '/sign-in' && link('/sign-in', 'Sign in', '', { back: currentURL() }));
  const own = path !== '/sign-in' && !setting('namespace') && mainPath(path) === path && await ownNamespace();
  if (own) return href(path, { ...Object.fromEntries(new URLSearchParams(location.search)), namespace: own });
  return lockedOut() && !token() && path !== '/sign-in' ? href('/sign-in', { back: currentURL() }) : '';
}

/** @param {'namespace' | 'region'} name @param {string[]} all @param {string} unset */
function scopeSelect(name, all, unset) {
  const select = h('select', { 'aria-label': name },
    all.map((value) => h('option', { value, selected: value === (setting(name) || all[0]) }, value === '' ? unset : value === '*' ? 'all namespaces' : value)));
  select.onchange = () => {
    const path = location.pathname.slice('/ui'.length);
    navigate(href(mainPath(path), { [name]: select.value })); // a run exists in only one region and namespace
  };
  return select;
}

/** Shows the choice of region and namespace where there is one. */
async function showScopeSelects() {
  const [namespaces, regions] = await Promise.all([
    read('/namespaces', { per_page: 10_000 }).then((a) => /** @type {{ name: string }[]} */ (a.data).map((n) => n.name).filter((n) => n !== 'default'), () => []),
    read('/regions').then((a) => /** @type {string[]} */ (a.data), () => [setting('region')]),
  ]);
  const focused = scopeSelects.contains(document.activeElement) && document.activeElement?.ariaLabel;
  scopeSelects.replaceChildren();
  if (regions.length > 1 || setting('region')) scopeSelects.append(scopeSelect('region', ['', ...regions], 'this region'));
  if (namespaces.length) scopeSelects.append(scopeSelect('namespace', ['default', '*', ...namespaces], ''));
  for (const select of scopeSelects.querySelectorAll('select')) if (select.ariaLabel === focused) select.focus();
}

for (const [to, name, key] of mainViews) onKeys('g ' + key, 'show ' + name, () => navigate(href(to)));
onKeys('/', 'search', () => /** @type {HTMLElement | null} */ (document.querySelector('input[type=search]'))?.focus());
onKeys('j', 'next row', () => moveRow(1));
onKeys('k', 'previous row', () => moveRow(-1));
onKeys('?', 'list the keys', listKeys);
listen();
start(enter);
