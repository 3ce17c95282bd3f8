// The QOS, with their limits and their jobs.

import { get } from "../api.js";
import { h } from "../dom.js";
import { count, visible } from "../format.js";
import { jobsLink } from "../widgets/job-table.js";
import { card, empty, heading, note } from "../widgets/layout.js";
import { table } from "../widgets/table.js";

/** @typedef {import("../types.js").Qos} Qos */

/** @returns {Promise<import("../types.js").Screen>} */
export async function qosPage() {
  const [{ rows }, running, pending] = await Promise.all([
    get("qos"),
    get("job-counts", { by: "qos", filter: "state=running" }),
    get("job-counts", { by: "qos", filter: "state=pending" }),
  ]);
  /** @type {(counts: import("../types.js").Counts) => (row: Qos) => string} */
  const jobs = (counts) => (row) =>
    count(counts.groups.find((group) => group.value === row.name)?.count ?? 0);
  /** @type {import("../widgets/table.js").Column<Qos>[]} */
  const columns = [
    { label: "Name", cell: (row) => jobsLink("qos", row.name) },
    { label: "Priority", kind: "number", cell: (row) => count(row.priority) },
    { label: "Usage factor", kind: "number", cell: (row) => String(row.usage_factor) },
    { label: "Running jobs", kind: "number", cell: jobs(running) },
    { label: "Pending jobs", kind: "number", cell: jobs(pending) },
    { label: "Limits", kind: "wide", cell: limits },
    { label: "Preempts", kind: "text", cell: (row) => row.preempts.join(", ") },
    { label: "Flags", kind: "text", cell: (row) => row.flags.join(", ") },
  ];
  const body =
    rows.length > 0
      ? [
          table(columns, rows, (row) => row.name),
          note("Times are in minutes and memory in MiB. MaxJobs and MaxSubmitJobs count per user."),
        ]
      : empty("The cluster has no QOS.");
  return { title: "QOS", content: [heading("QOS"), card("List", null, body)] };
}

/** @param {Qos} qos */
function limits(qos) {
  const tags = qos.limits.map((limit) => h("span", { class: "tag" }, visible(limit)));
  return tags.length > 0 ? h("span", { class: "limits" }, tags) : null;
}
