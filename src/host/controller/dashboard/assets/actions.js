// The buttons that change a job or a node, if the site allows them.

import { post } from "./api.js";
import { h } from "./dom.js";
import { visible } from "./format.js";

/** @typedef {import("./types.js").Viewer} Viewer */

const FINISHED = /^(COMPLET|CANCELLED|FAILED|TIMEOUT|PREEMPTED|DEADLINE|OUT_OF_MEMORY)|_FAIL$/;

/** Why the last change on this page failed. @type {string | null} */
let failure = null;

export function forget() {
  failure = null;
}

/** The error of the last change, if it failed. */
export function outcome() {
  return failure && h("p", { key: "failure", class: "problem", role: "alert" }, visible(failure));
}

/** @param {HTMLFormElement} form one that `button` describes */
export async function submit(form) {
  const { change: name, target: id } = form.dataset;
  if (name === "cancel" && !confirm(`Cancel job ${id}?`)) return;
  const reason = new FormData(form).get("reason")?.toString();
  const error = await post({ name, id, reason });
  failure = error && `Could not ${name} ${id}: ${error}.`;
}

/**
 * @param {string} label
 * @param {string} target
 * @param {import("./dom.js").Optional} [field]
 */
function button(label, target, field) {
  const change = label.toLowerCase();
  const attributes = { key: `${change} ${target}`, "data-change": change, "data-target": target };
  return h("form", attributes, field, h("button", {}, label));
}

/**
 * @param {Viewer} viewer
 * @param {string} id a job, an array or one of its tasks
 * @param {import("./types.js").JobDetail} detail
 */
export function jobActions(viewer, id, { job, members, member_states: states }) {
  if (!viewer.allows_actions || (job.uid !== viewer.uid && !viewer.is_operator)) return null;
  const waiting = (members?.rows ?? [job]).filter((row) => /PENDING|HOLD|SPECIAL/.test(row.state));
  const all = members ? states.map((group) => group.value) : [job.state];
  return h(
    "div",
    { class: "actions" },
    waiting.some((row) => row.priority !== 0) && button("Hold", id),
    waiting.some((row) => row.priority === 0) && button("Release", id),
    all.some((state) => !FINISHED.test(state)) && button("Cancel", id),
  );
}

/**
 * @param {Viewer} viewer
 * @param {import("./types.js").Node} node
 */
export function nodeActions(viewer, node) {
  if (!viewer.allows_actions || !viewer.is_administrator) return null;
  const reason = h("input", {
    name: "reason",
    "aria-label": "Reason",
    placeholder: "Reason",
    autocomplete: "off",
    required: true,
  });
  return h(
    "div",
    { class: "actions" },
    !node.state.startsWith("drain") && button("Drain", node.name, reason),
    /^(drain|down|fail)/.test(node.state) && button("Resume", node.name),
  );
}
