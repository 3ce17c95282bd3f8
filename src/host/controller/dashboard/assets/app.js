// Keeps the page and the connection status current, from sign-in to sign-out.

import { ApiError, endSession, get, redeem } from "./api.js";
import { byId, render } from "./dom.js";
import { followEvents } from "./events.js";
import * as output from "./output.js";
import { page } from "./pages/index.js";
import { signInPage } from "./pages/sign-in.js";
import { Poller } from "./poller.js";
import { currentRoute } from "./route.js";
import * as session from "./session.js";
import { renderShell } from "./shell.js";
import { messagePage } from "./widgets/layout.js";

/** Elapsed times, priorities and the plan change without an event. */
const STREAMING_INTERVAL_MS = 10_000;
const POLLING_INTERVAL_MS = 3000;
const NOT_A_TOKEN = "This is not a token. Paste the whole line that scontrol prints.";
const STALE_LINK = "This link has been used or has expired. Run flurm dashboard for a new one.";

/** @type {import("./shell.js").Status} */
const INITIAL = {
  summary: null,
  controllers: null,
  isReachable: true,
  isStreaming: false,
  isPaused: false,
  failure: null,
  updated: null,
};

const main = byId("main");
const status = { ...INITIAL };
const isLive = () => status.isStreaming && status.failure === null;
const pagePoller = new Poller(loadPage, () =>
  isLive() ? STREAMING_INTERVAL_MS : POLLING_INTERVAL_MS,
);
const statusPoller = new Poller(loadStatus, () => POLLING_INTERVAL_MS);
let stream = new AbortController();
/** The address of the page on display; null while that is a placeholder. @type {string | null} */
let shown = null;

/** @param {Partial<typeof status>} changes */
function update(changes) {
  renderShell(Object.assign(status, changes));
}

/** @param {import("./types.js").Screen} screen */
function display({ title, content, follows }) {
  document.title = [title, status.summary?.cluster, "FLURM"].filter(Boolean).join(" · ");
  render(main, content);
  main.removeAttribute("aria-busy");
  output.follow(follows, isUpdating());
}

/** @param {() => boolean} isCurrent */
async function loadPage(isCurrent) {
  const address = location.hash;
  try {
    const screen = await page(currentRoute());
    if (!isCurrent()) return;
    display(screen);
    if (shown?.split("?")[0] !== address.split("?")[0]) enterPage();
    shown = address;
    update({ failure: null, updated: Date.now() / 1000 });
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    if (isCurrent()) pageFailed(error, address);
  }
}

/** Does what a browser does after following a link to another document. */
function enterPage() {
  scrollTo(0, 0);
  if (!byId("header").contains(document.activeElement)) main.focus({ preventScroll: true });
}

/**
 * @param {ApiError} error
 * @param {string} address
 */
function pageFailed(error, address) {
  if (error.status === 401) {
    const credential = session.token() ? "the token" : "the proxy's sign-in";
    return showSignIn(`The controller refused ${credential} (${error.message}).`);
  }
  const title = { 400: "Invalid request", 403: "Not permitted", 404: "Not found" }[error.status];
  if (title || shown !== address) {
    display(messagePage(title ?? "Not available", error.message));
    shown = null;
    update({ updated: null });
  }
  update({ failure: title ? null : error.message });
}

/** @param {() => boolean} isCurrent */
async function loadStatus(isCurrent) {
  try {
    const controllers = await get("controllers");
    if (!isCurrent()) return;
    const wasDown = !status.isReachable || status.controllers?.has_quorum === false;
    // No event reports a controller's failure.
    if (status.controllers && roles(status.controllers) !== roles(controllers)) {
      pagePoller.changed();
    }
    update({ controllers, isReachable: true });
    if (!controllers.has_quorum) return;
    if (wasDown) reloadPage();
    // The summary counts all jobs, so it is not polled.
    const summary = wasDown || !status.summary ? await get("summary") : status.summary;
    if (isCurrent()) update({ summary });
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    if (!isCurrent()) return;
    if (error.status === 401) pageFailed(error, location.hash);
    // A proxy answers 502 or 504 for a controller that is down.
    else update({ isReachable: ![0, 502, 504].includes(error.status) });
  }
}

/** @param {import("./types.js").Controllers} controllers */
function roles({ rows }) {
  return rows.map((row) => row.role).join();
}

function isUpdating() {
  return !document.hidden && !status.isPaused;
}

export function reloadPage(delay = 0) {
  pagePoller.start({ repeat: isUpdating(), delay });
}

function stopUpdates() {
  pagePoller.stop();
  statusPoller.stop();
  output.stop();
  stream.abort();
  status.isStreaming = false;
}

/** Starts or stops all requests, according to the session, the tab's visibility and Pause. */
export function restartUpdates() {
  stopUpdates();
  if (!session.isSignedIn()) return;
  update({});
  if (isUpdating() || shown !== location.hash) reloadPage();
  if (!isUpdating()) return;
  statusPoller.start({ repeat: true });
  stream = new AbortController();
  followEvents(stream.signal, {
    onChange: () => pagePoller.changed(),
    onConnection: (isStreaming) => {
      update({ isStreaming });
      pagePoller.changed();
      // Without a pause: after slow replies, a lost connection would be reported late.
      statusPoller.start({ repeat: true });
    },
  });
}

/** Forgets the token at once, and says if the controller could not end its session. */
export async function signOut() {
  const ending = endSession();
  showSignIn();
  const problem = await ending;
  if (problem !== null && session.token() === null) showSignIn(problem);
}

/** @param {string} [problem] */
export function showSignIn(problem) {
  session.signOut();
  stopUpdates();
  Object.assign(status, INITIAL);
  shown = null;
  renderShell(null);
  display(signInPage(problem));
  byId("token").focus();
}

/** @param {string} text */
export function signIn(text) {
  if (!session.signIn(text)) return showSignIn(NOT_A_TOKEN);
  Object.assign(status, INITIAL);
  begin();
}

/** @param {string} code from the link that `flurm dashboard` prints */
export async function signInByLink(code) {
  try {
    signIn((await redeem(code)).token);
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    showSignIn(error.status === 401 ? STALE_LINK : `Could not sign in: ${error.message}.`);
  }
}

/** A request without a token succeeds only if a proxy has authenticated the viewer. */
export async function signInByProxy() {
  const reply = await get("viewer").catch((/** @type {ApiError} */ error) => error);
  if (session.isSignedIn()) return;
  if (reply instanceof ApiError) return showSignIn(reply.status === 401 ? "" : reply.message);
  session.signInByProxy();
  begin();
}

/** Shows the page of the address to a viewer who is signed in. */
export function begin() {
  shown = null;
  display(messagePage("Loading", ""));
  restartUpdates();
}

/** Shows the page of a changed address. */
export function navigate() {
  main.setAttribute("aria-busy", "true");
  update({});
  reloadPage();
}

export function togglePause() {
  status.isPaused = !status.isPaused;
  restartUpdates();
}
