// The page's session: the token, and the region and namespace that the address names.

const tokenKey = 'sheaf-token';

/** Returns the token of this browser tab, or "". */
export function token() { return sessionStorage.getItem(tokenKey) ?? ''; }

/** @param {string} secret Empty to sign out. */
export function signIn(secret) {
  if (secret) sessionStorage.setItem(tokenKey, secret);
  else sessionStorage.removeItem(tokenKey);
}

/** Returns a setting that belongs to the whole page, from its address. @param {'namespace' | 'region'} name */
export function setting(name) { return new URLSearchParams(location.search).get(name) ?? ''; }
