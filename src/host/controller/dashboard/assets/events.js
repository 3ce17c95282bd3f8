// Follows the controller's server-sent events, to learn when to load again.
//
// `EventSource` cannot send a header, so this reads a `fetch` body. It needs no cursor: every
// connection begins with a load.

import { request } from "./api.js";

const RETRY_MS = 3000;
/** Several keep-alive intervals of the stream. */
const SILENCE_MAX_MS = 20_000;

/**
 * Reconnects until `signal` is aborted.
 * @param {AbortSignal} signal
 * @param {{onChange: () => void, onConnection: (isOpen: boolean) => void}} listener
 */
export async function followEvents(signal, listener) {
  while (!signal.aborted) {
    // The pollers report failures, and keep the page current meanwhile.
    const wasOpen = await readStream(signal, listener);
    if (wasOpen && !signal.aborted) listener.onConnection(false);
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

/**
 * Reads one connection to its end, and returns whether it was opened.
 * @param {AbortSignal} signal
 * @param {Parameters<typeof followEvents>[1]} listener
 */
async function readStream(signal, listener) {
  const connection = new AbortController();
  const close = () => connection.abort();
  signal.addEventListener("abort", close);
  let watchdog = setTimeout(close, SILENCE_MAX_MS);
  let wasOpen = false;
  try {
    const response = await request("api/events?since=now", connection.signal);
    if (!response.ok || !response.body) return false;
    wasOpen = true;
    listener.onConnection(true);
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let tail = "\n";
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      clearTimeout(watchdog);
      watchdog = setTimeout(close, SILENCE_MAX_MS);
      const text = tail + chunk.value;
      if (text.includes("\ndata:")) listener.onChange();
      tail = text.slice(-"data:".length);
    }
    return true;
  } catch {
    return wasOpen;
  } finally {
    clearTimeout(watchdog);
    signal.removeEventListener("abort", close);
    close();
  }
}
