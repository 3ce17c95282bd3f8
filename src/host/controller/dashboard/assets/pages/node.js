// One node and its jobs.

import { nodeActions, outcome } from "../actions.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { plural, visible } from "../format.js";
import { href } from "../route.js";
import { condition } from "../widgets/filters.js";
import { jobTable } from "../widgets/job-table.js";
import { capacityFigures, card, empty, heading, link, properties } from "../widgets/layout.js";
import { stateLabel } from "../widgets/states.js";

/**
 * @param {import("../route.js").Route} route
 * @returns {Promise<import("../types.js").Screen>}
 */
export async function nodePage({ id }) {
  const [{ node, attributes, jobs }, viewer] = await Promise.all([
    get("node", { name: id }),
    get("viewer"),
  ]);
  const title = `Node ${node.name}`;
  const queue = href("jobs", "", { filter: condition("node", node.name) });
  /** @type {[string, string][]} */
  const further = attributes.map(({ name, value }) => [name, value]);
  const content = [
    heading(
      title,
      stateLabel(node.state),
      h("span", { class: "subtitle" }, visible(node.reason)),
      nodeActions(viewer, node),
    ),
    outcome(),
    h("div", { key: "figures", class: "figures" }, capacityFigures(node)),
    card(
      "Jobs",
      [h("span", {}, plural(jobs.total, "job")), link(queue, "Open in the queue")],
      jobs.total > 0 ? jobTable(jobs.rows) : empty("No job that you may see runs on this node."),
    ),
    card(
      "Details",
      null,
      properties([
        ["Partitions", node.partitions.join(", ")],
        ["Features", node.features.join(", ")],
        ...further,
      ]),
    ),
  ];
  return { title, content };
}
