// All nodes: a map, and a table in pages.

import { ApiError, get, tolerate } from "../api.js";
import { h } from "../dom.js";
import { NONE, count, memory, plural } from "../format.js";
import { href } from "../route.js";
import { invalidFilter, selection, toolbar } from "../widgets/filters.js";
import { card, empty, gauge, heading, link } from "../widgets/layout.js";
import { legend, nodeMap } from "../widgets/node-map.js";
import { stateLabel } from "../widgets/states.js";
import { pager, paging, table } from "../widgets/table.js";

const ROWS = 50;
const HINTS = {
  search: "Search nodes",
  filter: "Filter, such as state=idle partition=gpu mem>=64G",
};

/** @type {import("../widgets/table.js").Column<import("../types.js").Node>[]} */
const COLUMNS = [
  { label: "Node", sort: "name", cell: (node) => link(href("nodes", node.name), node.name) },
  { label: "State", sort: "state", cell: (node) => stateLabel(node.state) },
  {
    label: "Partitions",
    sort: "partition",
    kind: "text",
    cell: (node) => node.partitions.join(", "),
  },
  {
    label: "CPUs allocated",
    sort: "-alloccpus",
    cell: ({ cpus, cpus_allocated: used }) => gauge(used, cpus, `${used} of ${cpus}`),
  },
  {
    label: "Memory allocated",
    sort: "-allocmem",
    kind: "number",
    cell: (node) => `${memory(node.memory_allocated_mb)} of ${memory(node.memory_mb)}`,
  },
  {
    label: "GPUs allocated",
    sort: "-allocgpus",
    cell: ({ gpus, gpus_allocated: used }) =>
      gpus > 0 ? gauge(used, gpus, `${used} of ${gpus}`, "gpu") : NONE,
  },
  { label: "Jobs", sort: "-jobs", kind: "number", cell: (node) => count(node.jobs) },
  { label: "Reason", sort: "-reason", kind: "text", cell: (node) => node.reason },
];

/**
 * @param {import("../route.js").Route} route
 * @returns {Promise<import("../types.js").Screen>}
 */
export async function nodesPage(route) {
  const chosen = selection(route);
  const replies = Promise.all([
    get("node-map", chosen),
    get("nodes", { ...chosen, ...paging(route, ROWS) }),
  ]);
  const result = await tolerate(replies, 400);
  const body = result instanceof ApiError ? [invalidFilter(result)] : cards(route, ...result);
  return { title: "Nodes", content: [heading("Nodes"), toolbar(route, HINTS), body] };
}

/**
 * @param {import("../route.js").Route} route
 * @param {import("../types.js").NodeMap} map
 * @param {import("../types.js").Page<import("../types.js").Node>} page
 */
function cards(route, map, page) {
  if (page.total === 0) {
    return [card("Map", null, empty("No node matches. ", link(href("nodes"), "Show all")))];
  }
  const total = h("span", { id: "total" }, plural(page.total, "node"));
  return [
    card("Map", legend(map), nodeMap(map)),
    card(
      "List",
      [total, pager(route, page)],
      table(COLUMNS, page.rows, (node) => node.name, route),
    ),
  ];
}
