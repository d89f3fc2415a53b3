// The rights of the token. The page shows other actions as not allowed, instead of hiding them.
import { Refusal, read } from './request.js';
import { setting, token } from './session.js';

/** Null if everything is allowed, or nothing is known: the servers decide in any case. @type {Set<string> | null} */
let capabilities = null;
let known = '';

/** Whether callers need tokens. */
export function controlled() { return capabilities !== null; }

/** Reads the token's rights in the page's region and namespace. It reports false if they were known already. */
export async function learnRights() {
  const key = [setting('region'), setting('namespace'), token()].join('/');
  if (key === known) return false;
  try {
    const { acl } = (await read('/agent/health')).data;
    capabilities = acl ? new Set((await read('/acl/self')).data.capabilities) : null;
    known = key;
  } catch (problem) {
    capabilities = problem instanceof Refusal && problem.status === 401 ? new Set() : null;
    known = '';
  }
  return true;
}

/** @param {string} capability */
export function may(capability) { return capabilities?.has(capability) ?? true; }

/** Whether the page can show nothing without another token. */
export function lockedOut() { return capabilities?.size === 0; }

/** Attributes that disable a button unless the token has a capability. @param {string} capability */
export function needs(capability) { return may(capability) ? {} : { disabled: true, title: lacks(capability) }; }

/** @param {string} capability */
export function lacks(capability) { return `Not allowed: your token lacks the capability ${capability}.`; }
