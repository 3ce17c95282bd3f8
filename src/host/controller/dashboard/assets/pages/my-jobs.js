// The first page: the viewer's running, pending and recently finished jobs.

import { ApiError, get, report, tolerate } from "../api.js";
import { h } from "../dom.js";
import { count, duration, memory, plural, timestamp } from "../format.js";
import { href } from "../route.js";
import { condition } from "../widgets/filters.js";
import { amount, jobColumns, jobLink } from "../widgets/job-table.js";
import { card, empty, heading, link } from "../widgets/layout.js";
import { stateLabel } from "../widgets/states.js";
import { table } from "../widgets/table.js";

/** @typedef {import("../types.js").Job} Job */
/** @typedef {import("../types.js").FinishedJob} FinishedJob */

const ROWS = 20;
/** How long a slow accounting storage may delay the page. */
const STORAGE_WAIT_MS = 2000;

const RUNNING = jobColumns().filter(({ label }) => !["User", "Priority"].includes(label));
/** @type {import("../widgets/table.js").Column<Job>[]} */
const PENDING = [
  ...jobColumns().filter(({ label }) => ["Job ID", "Name", "Partition"].includes(label)),
  { label: "Reason", kind: "text", cell: (job) => link(href("jobs", job.query_id), job.reason) },
  { label: "Expected start", cell: (job) => timestamp(job.start_time) },
  ...jobColumns().filter(({ label, kind }) => kind === "number" && label !== "Elapsed"),
];
/** @type {import("../widgets/table.js").Column<Job | FinishedJob>[]} */
const FINISHED = [
  { label: "Job ID", kind: "text", cell: (job) => jobLink(job.id) },
  { label: "Name", kind: "text", cell: (job) => job.name },
  { label: "Partition", kind: "text", cell: (job) => job.partition },
  { label: "State", cell: (job) => stateLabel(job.state) },
  { label: "Exit", cell: (job) => job.exit_code },
  { label: "CPUs", kind: "number", cell: (job) => count(job.cpus) },
  { label: "Memory", kind: "number", cell: (job) => amount(job.memory_mb, memory) },
  { label: "GPUs", kind: "number", cell: (job) => amount(job.gpus, count) },
  { label: "Elapsed", kind: "number", cell: (job) => duration(job.elapsed_s) },
  { label: "Ended", kind: "number", cell: (job) => timestamp(job.end_time) },
];

/** @returns {Promise<import("../types.js").Screen>} */
export async function myJobsPage() {
  const viewer = await get("viewer");
  const own = condition("user", viewer.user);
  /** @type {(states: string, sort: string) => Promise<import("../types.js").Page<Job>>} */
  const list = (states, sort) => get("jobs", { filter: `${own} ${states}`, sort, limit: ROWS });
  const [running, pending, finished, stored] = await Promise.all([
    list("state=active state!=pending", "-start"),
    list("state=pending", "-priority"),
    list("state=finished", "-end"),
    viewer.has_accounting ? storedJobs(viewer.uid) : [],
  ]);
  /** @type {(title: string, state: string, page: typeof running, columns: typeof PENDING) => import("../dom.js").View} */
  const active = (title, state, page, columns) => {
    if (page.total === 0) return card(title, null, empty(`You have no ${state} jobs.`));
    const queue = link(href("jobs", "", { state, filter: own }), plural(page.count, "job"));
    const aside = [page.total > ROWS && `${ROWS} rows of`, queue];
    return card(
      title,
      aside,
      table(columns, page.rows, (job) => job.job_id),
    );
  };
  // The controller has the latest jobs, and the storage those that the controller has purged.
  const known = new Set(
    [running, pending, finished].flatMap(({ rows }) => rows.map(({ id }) => id)),
  );
  const recent = [...finished.rows, ...stored.filter(({ id }) => !known.has(id))].slice(0, ROWS);
  const content = [
    heading("My jobs", h("span", { class: "subtitle" }, viewer.user)),
    active("Running", "running", running, RUNNING),
    active("Pending", "pending", pending, PENDING),
    card(
      "Recently finished",
      viewer.has_accounting && link(href("history"), "History"),
      recent.length > 0
        ? table(FINISHED, recent, (job) => job.id)
        : empty("None of your jobs has finished recently."),
    ),
  ];
  return { title: "My jobs", content };
}

/**
 * The user's jobs that ended in the last day, or none if the storage fails or is slow.
 * @param {number} user
 * @returns {Promise<FinishedJob[]>}
 */
function storedJobs(user) {
  const reply = tolerate(report("finished", { period: "day", user }), 400, 403, 404, 429, 500, 503);
  return new Promise((resolve, reject) => {
    setTimeout(resolve, STORAGE_WAIT_MS, []);
    reply.then((jobs) => resolve(jobs instanceof ApiError ? [] : jobs.rows), reject);
  });
}
