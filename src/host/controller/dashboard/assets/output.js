// Follows the output of the job on display. It is polled more often than the rest of the page.

import { ApiError, get } from "./api.js";
import { h, render } from "./dom.js";
import { visible } from "./format.js";
import { Poller } from "./poller.js";
import { currentRoute } from "./route.js";
import { TAIL_MAX, Tail } from "./tail.js";
import { choices } from "./widgets/filters.js";
import { card, empty, note } from "./widgets/layout.js";

/** @typedef {import("./types.js").OutputSource} OutputSource */

export const STREAMS = ["stdout", "stderr"];
const INTERVAL_MS = 1000;
/** A view this close to the end follows it. */
const END_PX = 8;

/** @param {OutputSource} [source] */
function initial(source) {
  return {
    source,
    tail: new Tail(),
    /** @type {import("./types.js").JobOutput | null} */
    reply: null,
    /** @type {string | null} */
    cursor: null,
    /** @type {string | null} */
    failure: null,
    hasEnded: false,
  };
}

const poller = new Poller(load, () => INTERVAL_MS);
let state = initial();
let isPolling = false;

/** @param {OutputSource} [source] */
function isFollowed(source) {
  return source?.id === state.source?.id && source?.stream === state.source?.stream;
}

/**
 * Follows the source of the page that was just displayed, or none.
 * @param {OutputSource | undefined} source
 * @param {boolean} repeat
 */
export function follow(source, repeat) {
  if (!isFollowed(source)) {
    stop();
    state = initial(source);
  }
  // A finished job can be requeued.
  if (source?.run !== state.source?.run) Object.assign(state, { source, hasEnded: false });
  if (!source || isPolling || state.hasEnded) return;
  isPolling = repeat;
  poller.start({ repeat });
}

export function stop() {
  isPolling = false;
  poller.stop();
}

/** @param {() => boolean} isCurrent */
async function load(isCurrent) {
  const { source, cursor } = state;
  const stream = source?.stream === "stderr" ? "err" : "out";
  try {
    const reply = await get("job-output", { id: source?.id, stream, cursor });
    if (!isCurrent()) return;
    accept(reply);
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    if (!isCurrent()) return;
    state.failure = error.message;
    state.hasEnded = [400, 401, 403, 404].includes(error.status);
  }
  if (state.hasEnded) stop();
  draw();
}

/** @param {import("./types.js").JobOutput} reply */
function accept(reply) {
  const bytes = Uint8Array.from(atob(reply.data), (character) => character.charCodeAt(0));
  if (reply.is_reset || state.cursor === null) state.tail = new Tail(reply.offset > 0);
  state.tail.append(bytes);
  const unread = reply.size - reply.offset - bytes.length;
  state.reply = { ...reply, warning: reply.warning ?? state.reply?.warning ?? null };
  // What would not be kept is skipped: a request without a cursor returns the end of the file.
  state.cursor = unread > TAIL_MAX ? null : reply.cursor;
  state.failure = null;
  state.hasEnded = reply.is_finished && unread <= 0;
}

function draw() {
  const [host, before] = [document.getElementById("output"), document.getElementById("tail")];
  if (!host) return;
  const isAtEnd = !before || before.scrollHeight - before.scrollTop - before.clientHeight < END_PX;
  render(host, content(state));
  const after = document.getElementById("tail");
  if (after && isAtEnd) after.scrollTop = after.scrollHeight;
}

/** @param {OutputSource} source */
export function outputCard(source) {
  const shown = isFollowed(source) ? state : initial(source);
  return h("div", { key: "output", id: "output" }, content(shown));
}

/** @param {typeof state} shown */
function content({ source, tail, reply, failure, hasEnded }) {
  if (!reply) return card("Output", null, empty(visible(failure ?? "Loading")));
  const isPending = reply.state === "PENDING";
  const [tone, status] = hasEnded
    ? ["neutral", "ended"]
    : isPending
      ? ["warning", "waiting for the job to start"]
      : ["busy", "following"];
  const hasChoice = reply.has_error_file || source?.stream === "stderr";
  const aside = [
    reply.path !== null && h("code", {}, visible(reply.path)),
    reply.restarts > 0 && h("span", { class: "tag" }, `restart ${reply.restarts}`),
    h("span", { class: `state ${tone}` }, status),
    hasChoice && choices(currentRoute(), "stream", STREAMS),
  ];
  const text = tail.text();
  const region = { id: "tail", tabindex: 0, role: "group", "aria-label": "Text of the output" };
  return card(
    "Output",
    aside,
    text.some(Boolean)
      ? h("pre", region, text)
      : empty(hasEnded ? "There is no output." : "There is no output yet."),
    reply.warning !== null && note(`${visible(reply.warning)}.`),
    tail.isPartial && note("Only the end of the file is shown."),
    failure !== null && note(`${visible(failure)}${hasEnded ? "" : "; retrying"}.`),
  );
}
