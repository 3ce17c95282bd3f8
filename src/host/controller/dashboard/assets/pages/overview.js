// The whole cluster: load, nodes, pending reasons, the next jobs, partitions and controllers.

import { ApiError, get, tolerate } from "../api.js";
import { h } from "../dom.js";
import { NONE, count, percent, plural } from "../format.js";
import { href } from "../route.js";
import { condition } from "../widgets/filters.js";
import { gantt, ganttLegend } from "../widgets/gantt.js";
import { jobsLink, timeLimit } from "../widgets/job-table.js";
import { capacityFigures, card, empty, figure, gauge, link } from "../widgets/layout.js";
import { legend, nodeMap } from "../widgets/node-map.js";
import { stateLabel } from "../widgets/states.js";
import { table } from "../widgets/table.js";
import { controllerTable } from "./controllers.js";

/** @typedef {import("../types.js").Summary} Summary */

/** Larger clusters have their map only on the page of nodes. */
const MAP_NODES_MAX = 1000;
const TIMELINE_ROWS = 5;
const REASONS_MAX = 6;

/** @returns {Promise<import("../types.js").Screen>} */
export async function overviewPage() {
  const summary = await get("summary");
  const hasMap = summary.nodes !== null && summary.nodes.states.count <= MAP_NODES_MAX;
  const [map, reasons, timeline, partitions, controllers] = await Promise.all([
    hasMap ? get("node-map") : null,
    get("job-counts", { filter: "state=pending", by: "reason" }),
    get("timeline", { limit: TIMELINE_ROWS }),
    tolerate(get("partitions"), 403),
    get("controllers"),
  ]);
  const isIdle = timeline.running.total + timeline.planned.total === 0;
  const content = [
    h("h1", { class: "hidden" }, "Overview"),
    h("div", { key: "figures", class: "figures" }, figures(summary, timeline.planned.total)),
    h("div", { key: "top", class: "columns" }, nodesCard(summary, map), reasonsCard(reasons)),
    card(
      "Next jobs to end and to start",
      [ganttLegend(timeline), link(href("timeline"), "Timeline")],
      isIdle ? empty("No job is running or planned.") : gantt(timeline),
    ),
    h(
      "div",
      { key: "bottom", class: "columns" },
      card("Partitions", null, partitionTable(partitions)),
      card(
        "Controllers",
        link(href("controllers"), "Details"),
        controllerTable(controllers, false),
      ),
    ),
  ];
  return { title: "Overview", content };
}

/**
 * @param {Summary} summary
 * @param {number} planned
 */
function figures({ jobs, nodes }, planned) {
  /** @param {string} state */
  const total = (state) =>
    jobs.groups.find((group) => group.value.toLowerCase() === state)?.count ?? 0;
  /** @param {string} state */
  const linked = (state) => link(href("jobs", "", { state }), count(total(state)));
  const recent = `${count(total("completed"))} completed, ${count(total("failed"))} failed recently`;
  return [
    figure("Running jobs", linked("running"), recent),
    figure("Pending jobs", linked("pending"), `${count(planned)} with a planned start`),
    ...(nodes ? capacityFigures(nodes) : []),
  ];
}

/**
 * @param {Summary} summary
 * @param {import("../types.js").NodeMap | null} map
 */
function nodesCard({ nodes }, map) {
  if (!nodes) return card("Nodes", null, empty("PrivateData hides the nodes."));
  const { count: total, groups } = nodes.states;
  if (total === 0) return card("Nodes", null, empty("The cluster has no nodes."));
  if (map) return card("Nodes", legend(map), nodeMap(map));
  /** @type {import("../widgets/table.js").Column<import("../types.js").Group>[]} */
  const columns = [
    { label: "State", cell: (group) => stateLabel(group.value) },
    {
      label: "Nodes",
      kind: "wide",
      cell: (group) => gauge(group.count, total, count(group.count)),
    },
  ];
  const aside = link(href("nodes"), `Map of ${plural(total, "node")}`);
  return card(
    "Nodes",
    aside,
    table(columns, groups, (group) => group.value),
  );
}

/** @param {import("../types.js").Counts} reasons */
function reasonsCard({ count: total, groups }) {
  /** @param {string} reason */
  const target = (reason) =>
    href("jobs", "", { state: "pending", filter: condition("reason", reason) });
  /** @type {import("../widgets/table.js").Column<import("../types.js").Group>[]} */
  const columns = [
    { label: "Reason", kind: "text", cell: (group) => link(target(group.value), group.value) },
    {
      label: "Jobs",
      kind: "wide",
      cell: (group) => gauge(group.count, total, count(group.count), "warning"),
    },
  ];
  const rows = table(columns, groups.slice(0, REASONS_MAX), (group) => group.value);
  const aside =
    groups.length > REASONS_MAX && `${REASONS_MAX} of ${plural(groups.length, "reason")}`;
  return card("Why jobs are pending", aside, total === 0 ? empty("No job is pending.") : rows);
}

/** @param {{rows: import("../types.js").Partition[]} | ApiError} partitions */
function partitionTable(partitions) {
  if (partitions instanceof ApiError) return empty("PrivateData hides the partitions.");
  if (partitions.rows.length === 0) return empty("No partition is visible to you.");
  /** @type {import("../widgets/table.js").Column<import("../types.js").Partition>[]} */
  const columns = [
    {
      label: "Partition",
      cell: (row) => [
        jobsLink("partition", row.name),
        row.is_default && h("small", {}, " default"),
      ],
    },
    { label: "State", cell: (row) => stateLabel(row.state) },
    {
      label: "CPUs allocated",
      kind: "wide",
      cell: ({ cpus, cpus_allocated: used }) =>
        used === null ? NONE : gauge(used, cpus, percent(used, cpus)),
    },
    { label: "Nodes", kind: "number", cell: (row) => count(row.nodes) },
    { label: "Running", kind: "number", cell: (row) => count(row.running_jobs) },
    { label: "Pending", kind: "number", cell: (row) => count(row.pending_jobs) },
    { label: "Time limit", kind: "number", cell: (row) => timeLimit(row.time_limit_s) },
  ];
  return table(columns, partitions.rows, (row) => row.name);
}
