// The viewer's token. It lasts as long as the tab, and leaves it only in a request header.

const KEY = "flurm-token";
const JWT = /^[\w-]+\.[\w-]+\.[\w-]+$/;

/** @type {string | null} */
let current = storage()?.getItem(KEY) ?? null;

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
  storage()?.removeItem(KEY);
}

/** Removes `#token=…` from the address bar and from the tab's history, and returns its value. */
export function takeTokenFromAddress() {
  const given = /^#token=(.*)$/s.exec(location.hash)?.[1] ?? null;
  if (given !== null) history.replaceState(null, "", "#/");
  return given;
}
