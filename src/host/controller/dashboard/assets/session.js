// The viewer's token. It lasts as long as the tab, and leaves it only in a request header.
// Behind an authenticating proxy there is none.

const KEY = "flurm-token";
const JWT = /^[\w-]+\.[\w-]+\.[\w-]+$/;

/** @type {string | null} */
let current = storage()?.getItem(KEY) ?? null;
let isProxied = false;

/** Access throws if the browser blocks site data; the token then lasts until a reload. */
function storage() {
  try {
    return sessionStorage;
  } catch {
    return null;
  }
}

export function token() {
  return current;
}

export function isSignedIn() {
  return current !== null || isProxied;
}

/** @returns {Record<string, string>} */
export function authorization(bearer = current) {
  return bearer === null ? {} : { Authorization: `Bearer ${bearer}` };
}

export function signInByProxy() {
  isProxied = true;
}

/**
 * Keeps a token, or a line printed by `scontrol token`. Returns false if the text is neither.
 * @param {string} text
 */
export function signIn(text) {
  const given = text.trim().replace(/^(export )?SLURM_JWT=/, "");
  if (!JWT.test(given)) return false;
  current = given;
  storage()?.setItem(KEY, given);
  return true;
}

export function signOut() {
  current = null;
  isProxied = false;
  storage()?.removeItem(KEY);
}

/**
 * Removes `#NAME=…` from the address bar and from the tab's history, and returns its value.
 * @param {"token" | "login"} name
 */
export function takeFromAddress(name) {
  if (!location.hash.startsWith(`#${name}=`)) return null;
  const given = location.hash.slice(`#${name}=`.length);
  history.replaceState(null, "", "#/");
  return given;
}
