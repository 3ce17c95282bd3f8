// Requests to the controller that served the page. Paths are relative, so a proxy may add a prefix.

import { queryString } from "./route.js";
import { authorization, token } from "./session.js";

/** Longer than a controller waits for a leader. */
const TIMEOUT_MS = 30_000;

/** A request that failed. `status` is 0 if no response arrived. */
export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/**
 * Sends an authenticated request.
 * @param {string} path
 * @param {AbortSignal} signal
 */
export function request(path, signal) {
  return fetch(path, {
    headers: authorization(),
    cache: "no-store",
    signal,
  });
}

/**
 * Replaces an error that has one of these statuses with the error as a value.
 * @template T
 * @param {Promise<T>} reply
 * @param {...number} statuses
 * @returns {Promise<T | ApiError>}
 */
export function tolerate(reply, ...statuses) {
  return reply.catch((error) => {
    if (error instanceof ApiError && statuses.includes(error.status)) return error;
    throw error;
  });
}

/** How long a report of the accounting storage is reused; events do not announce its changes. */
const REPORT_AGE_MS = 30_000;
/** The last reply of each report. @type {Map<string, {key: string, at: number, reply: Promise<unknown>}>} */
const reports = new Map();

/**
 * Like `get`, for a resource that is costly to the accounting storage.
 * @template {"finished" | "goodput" | "utilization" | "waits"} Name
 * @param {Name} name
 * @param {import("./route.js").Params} params
 */
export function report(name, params) {
  const key = `${token()}${queryString(params)}`;
  let last = reports.get(name);
  if (last?.key !== key || Date.now() - last.at > REPORT_AGE_MS) {
    const reply = get(name, params).catch((error) => {
      if (![400, 403, 404].includes(error.status)) reports.delete(name);
      throw error;
    });
    reports.set(name, (last = { key, at: Date.now(), reply }));
  }
  return /** @type {Promise<import("./types.js").Resources[Name]>} */ (last.reply);
}

/**
 * Requests a change. Returns why it failed, or null.
 * @param {import("./route.js").Params} params
 */
export async function post(params) {
  try {
    const response = await fetch(`api/action${queryString(params)}`, {
      method: "POST",
      headers: { ...authorization(), "X-FLURM-Action": "1" },
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    const text = (await response.text()).trim();
    return response.ok ? null : text;
  } catch {
    return "the controller did not respond; the change may have been made";
  }
}

/**
 * Fetches a resource of the API.
 * @template {keyof import("./types.js").Resources} Name
 * @param {Name} name
 * @param {import("./route.js").Params} [params]
 * @returns {Promise<import("./types.js").Resources[Name]>}
 */
export function get(name, params = {}) {
  return json(request(`api/${name}${queryString(params)}`, AbortSignal.timeout(TIMEOUT_MS)));
}

/**
 * Exchanges the code of a sign-in link for a token.
 * @param {string} code
 * @returns {Promise<{token: string}>}
 */
export function redeem(code) {
  const [headers, signal] = [authorization(encodeURI(code)), AbortSignal.timeout(TIMEOUT_MS)];
  return json(fetch("api/sign-in", { method: "POST", headers, signal }));
}

/** @param {Promise<Response>} reply */
async function json(reply) {
  try {
    const response = await reply;
    if (!response.ok) throw new ApiError(response.status, (await response.text()).trim());
    return await response.json();
  } catch (error) {
    throw error instanceof ApiError ? error : new ApiError(0, "the controller does not respond");
  }
}

/** Ends the user's sessions. Returns why that failed, or null. Other tokens have no session. */
export async function endSession() {
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  try {
    await json(fetch("api/sign-out", { method: "POST", headers: authorization(), signal }));
    return null;
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    return error.status === 401 ? null : `Your session is still valid: ${error.message}`;
  }
}
