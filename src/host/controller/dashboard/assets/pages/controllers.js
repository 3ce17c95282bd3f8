// The health of the controllers. This page needs no quorum.

import { get } from "../api.js";
import { h } from "../dom.js";
import { NONE, count } from "../format.js";
import { card, figure, heading, note } from "../widgets/layout.js";
import { stateLabel } from "../widgets/states.js";
import { table } from "../widgets/table.js";

/** @typedef {import("../types.js").Controllers} Controllers */
/** @typedef {import("../widgets/table.js").Column<import("../types.js").Controller>} Column */

/** @returns {Promise<import("../types.js").Screen>} */
export async function controllersPage() {
  const state = await get("controllers");
  const voters = state.rows.filter((row) => row.is_voter);
  const up = voters.filter((row) => row.role !== "unreachable").length;
  const spare = up - state.quorum;
  const margin = spare > 0 ? `${spare} more may fail` : "none may fail";
  const figures = [
    figure(
      "Quorum",
      state.has_quorum ? "Yes" : "No",
      `needs ${state.quorum} of ${voters.length} voters`,
    ),
    figure("Voters up", `${up} of ${voters.length}`, spare < 0 ? `${-spare} too few` : margin),
    figure(
      "Leader",
      state.leader ?? "None",
      state.leader ? "schedules jobs and commits changes" : "none is confirmed by a quorum",
    ),
    figure("Commit index", optional(state.commit), `cluster version ${state.cluster_version}`),
  ];
  const advice = note("Run ", h("code", {}, "flurm status"), " for the cause and the remedy.");
  const content = [
    heading("Controllers"),
    h("div", { key: "figures", class: "figures" }, figures),
    card(
      "Raft members",
      `as seen by ${state.answered_by}`,
      controllerTable(state, true),
      (!state.has_quorum || up < voters.length) && advice,
    ),
  ];
  return { title: "Controllers", content };
}

/**
 * @param {Controllers} state
 * @param {boolean} isDetailed
 */
export function controllerTable(state, isDetailed) {
  /** @type {Column[]} */
  const columns = [
    { label: "Controller", cell: (row) => row.name },
    { label: "Role", cell: (row) => stateLabel(row.role) },
    { label: "Term", kind: "number", cell: (row) => optional(row.term) },
    { label: "Applied index", kind: "number", cell: (row) => optional(row.applied) },
    { label: "Lag", kind: "number", cell: (row) => optional(row.lag) },
  ];
  /** @type {Column[]} */
  const details = [
    { label: "Last log index", kind: "number", cell: (row) => optional(row.last_log) },
    { label: "Voter", kind: "number", cell: (row) => (row.is_voter ? "yes" : "no") },
    { label: "Release", kind: "number", cell: (row) => row.version },
  ];
  return table(isDetailed ? [...columns, ...details] : columns, state.rows, (row) => row.name);
}

/** @param {number | null} value */
function optional(value) {
  return value === null ? NONE : count(value);
}
