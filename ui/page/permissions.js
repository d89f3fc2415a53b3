// The permissions of the token. The page shows other actions as not allowed, instead of hiding them.
import { APIError, read } from './request.js';
import { setting, token } from './session.js';

/** Null if everything is allowed, or nothing is known: the servers decide in any case. @type {Set<string> | null} */
let capabilities = null;
let cacheKey = '';

/** Whether callers need tokens. */
export function aclEnabled() { return capabilities !== null; }

/** Loads the token's permissions in the page's region and namespace. It returns false if they were cached. */
export async function loadPermissions() {
  const key = [setting('region'), setting('namespace'), token()].join('/');
  if (key === cacheKey) return false;
  try {
    const { acl } = (await read('/agent/health')).data;
    capabilities = acl ? new Set((await read('/acl/self')).data.capabilities) : null;
    cacheKey = key;
  } catch (problem) {
    capabilities = problem instanceof APIError && problem.status === 401 ? new Set() : null;
    cacheKey = '';
  }
  return true;
}

/** How many namespaces are checked for the token's own. */
const maxCandidates = 20;

/**
 * Returns the namespace that a token starts in, or "" for the default one: the first in which it may submit, or else one that it
 * may read.
 */
export async function ownNamespace() {
  if (!token() || hasCapability('submit-jobs')) return '';
  try {
    const names = /** @type {{ name: string }[]} */ ((await read('/namespaces', { per_page: maxCandidates })).data).map((n) => n.name).filter((n) => n !== 'default');
    const granted = await Promise.all(names.map(async (namespace) => /** @type {string[]} */ ((await read('/acl/self', { namespace })).data.capabilities)));
    const first = (/** @type {string} */ capability) => names.find((_, i) => granted[i].includes(capability)) ?? '';
    return first('submit-jobs') || (hasCapability('read-jobs') ? '' : first('read-jobs'));
  } catch { // the view reports why the token can read nothing
    return '';
  }
}

/** @param {string} capability */
export function hasCapability(capability) { return capabilities?.has(capability) ?? true; }

/** Whether the page can show nothing without another token. */
export function lockedOut() { return capabilities?.size === 0; }

/** Attributes that disable a button unless the token has a capability. @param {string} capability */
export function requireCapability(capability) { return hasCapability(capability) ? {} : { disabled: true, title: missingCapabilityMessage(capability) }; }

/** @param {string} capability */
export function missingCapabilityMessage(capability) { return `Not allowed: your token lacks the capability ${capability}.`; }

/** Says that others cannot undo a pause, if that is so. */
export function pauseLock() { return aclEnabled() && hasCapability('manage-acl') ? ' You have a management token, so only such a token can resume it.' : ''; }
