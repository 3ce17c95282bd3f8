// Where the allocated hours went, and the nodes with more failures than chance explains.

import { ApiError, report, tolerate } from "../api.js";
import { h } from "../dom.js";
import { count, percent, visible } from "../format.js";
import { choice, choices, invalidFilter } from "../widgets/filters.js";
import { card, empty, gauge, heading, note } from "../widgets/layout.js";
import { table } from "../widgets/table.js";
import { PERIODS } from "./history.js";

/** @typedef {import("../types.js").GoodputRow} Row */
/** @typedef {import("../types.js").Suspect} Suspect */

const GROUPS = /** @type {const} */ (["jobs", "accounts", "nodes"]);
const NAMES = { jobs: "Job ID", accounts: "Account", nodes: "Node" };
/** The most work that an interruption loses, in seconds. */
const CHECKPOINTS = new Map([
  ["no checkpoints", null],
  ["hourly", 3600],
  ["every 10 minutes", 600],
]);
const LOSSES = /** @type {const} */ ([
  ["Idle GPUs", "idle_gpus"],
  ["Failures", "failures"],
  ["Restarts", "restarts"],
  ["Preemption", "preemption"],
]);

/**
 * @param {import("../route.js").Route} route
 * @returns {Promise<import("../types.js").Screen>}
 */
export async function goodputPage(route) {
  const period = choice(route, "period", PERIODS);
  const checkpoints = [...CHECKPOINTS.keys()];
  const seconds = CHECKPOINTS.get(choice(route, "checkpoints", checkpoints)) ?? null;
  const reply = await tolerate(report("goodput", { period, checkpoint_s: seconds }), 400, 403, 404);
  const toolbar = h(
    "div",
    { key: "toolbar", class: "toolbar" },
    choices(route, "period", PERIODS),
    choices(route, "checkpoints", checkpoints),
    choices(route, "by", [...GROUPS]),
  );
  const cards = reply instanceof ApiError ? [invalidFilter(reply)] : results(route, reply, period);
  return { title: "Goodput", content: [heading("Goodput"), toolbar, ...cards] };
}

/**
 * @param {import("../route.js").Route} route
 * @param {import("../types.js").Goodput} reply
 * @param {string} period
 */
function results(route, reply, period) {
  const { total, suspects } = reply;
  if (total.attempts === 0) {
    return [card("Allocated hours", null, empty(`No job ran in the last ${period}.`))];
  }
  const by = GROUPS.find((it) => it === choice(route, "by", [...GROUPS])) ?? "jobs";
  const rows = [{ ...total, name: "all" }, ...reply[by]];
  /** @type {(title: string, unit: "gpu_hours" | "node_hours") => import("../dom.js").View} */
  const hoursCard = (title, unit) => {
    const shown = rows.filter((row, index) => index === 0 || row[unit].allocated > 0);
    const scope = reply.only_own ? "your jobs, " : "";
    const body = table(columns(NAMES[by], unit), shown, (_, index) => index);
    return card(title, `${scope}the largest losses first`, body);
  };
  return [
    suspectsCard(suspects),
    ...(total.gpu_hours.allocated > 0 ? [hoursCard("GPU hours", "gpu_hours")] : []),
    hoursCard("Node hours", "node_hours"),
  ];
}

/** @param {number} value */
function hours(value) {
  return value < 100 ? value.toFixed(1) : count(value);
}

/**
 * @param {string} label
 * @param {"gpu_hours" | "node_hours"} unit
 * @returns {import("../widgets/table.js").Column<Row>[]}
 */
function columns(label, unit) {
  /** @type {import("../widgets/table.js").Column<Row>[]} */
  const losses = LOSSES.map(([name, part]) => ({
    label: name,
    kind: "number",
    cell: (row) => hours(row[unit][part]),
  }));
  return [
    { label, cell: (row) => visible(row.name) || "(none)" },
    { label: "Attempts", kind: "number", cell: (row) => count(row.attempts) },
    { label: "Allocated", kind: "number", cell: (row) => hours(row[unit].allocated) },
    {
      label: "Work",
      kind: "wide",
      cell: ({ [unit]: { work, allocated } }) => gauge(work, allocated, percent(work, allocated)),
    },
    ...losses,
  ];
}

/** @param {Suspect[]} suspects */
function suspectsCard(suspects) {
  if (suspects.length === 0) {
    return card("Suspect nodes", null, empty("No node has more failures than chance explains."));
  }
  /** @type {import("../widgets/table.js").Column<Suspect>[]} */
  const fields = [
    { label: "Node", cell: (it) => visible(it.node) },
    { label: "Evidence", cell: (it) => (it.has_failed_itself ? "node failures" : "failed jobs") },
    { label: "Failures", kind: "number", cell: (it) => count(it.failures) },
    { label: "Expected", kind: "number", cell: (it) => it.expected.toFixed(1) },
    { label: "Chance", kind: "number", cell: (it) => it.p_value.toExponential(0) },
  ];
  return card(
    "Suspect nodes",
    null,
    table(fields, suspects, (it) => it.node),
    note("An administrator can drain them with flurm goodput --drain."),
  );
}
