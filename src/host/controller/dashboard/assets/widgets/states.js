// The names and colours of job, node, partition and Raft states.

import { h } from "../dom.js";

/** The first match decides; other states are neutral. @type {[string, RegExp][]} */
const TONES = [
  ["bad", /^(down|fail|inval|unreachable|timeout|out_of_memory|deadline)|_fail$|\*$/],
  [
    "warning",
    /^(pending|drain|maint|reboot|suspended|stopped|requeue|special_exit|candidate|empty|inact)/,
  ],
  ["busy", /^(running|completing|configuring|allocated|mixed|leader)/],
  ["good", /^(completed|idle$|up$|follower)/],
];

/** The suffixes of node states in sinfo(1). @type {Record<string, string | undefined>} */
const SUFFIXES = {
  "*": "not responding",
  "~": "powered down",
  "#": "powering up",
  "%": "powering down",
  "!": "to be powered down",
  $: "in maintenance",
  "@": "to be rebooted",
  "^": "rebooting",
  "+": "completing",
  "-": "planned",
};

/** @param {string} state as squeue or sinfo prints it */
export function stateName(state) {
  const suffix = SUFFIXES[state.slice(-1)];
  return suffix ? `${state.slice(0, -1)}, ${suffix}` : state.toLowerCase().replaceAll("_", " ");
}

/** @param {string} state */
export function toneOf(state) {
  return TONES.find(([, pattern]) => pattern.test(state.toLowerCase()))?.[0] ?? "neutral";
}

/** @param {string} state */
export function stateLabel(state) {
  const partial = state.startsWith("mixed") ? " partial" : "";
  return h("span", { class: `state ${toneOf(state)}${partial}` }, stateName(state));
}
