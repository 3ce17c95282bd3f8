// Finished jobs from the accounting storage, with the share of their allocation that they used.

import { ApiError, get, report, tolerate } from "../api.js";
import { h } from "../dom.js";
import { count, duration, memory, percent, plural, timestamp } from "../format.js";
import { withParams } from "../route.js";
import { choice, choices, invalidFilter } from "../widgets/filters.js";
import { amount, jobLink } from "../widgets/job-table.js";
import { card, empty, heading, link, note } from "../widgets/layout.js";
import { stateLabel } from "../widgets/states.js";
import { pager, paging, table } from "../widgets/table.js";

/** @typedef {import("../route.js").Route} Route */
/** @typedef {import("../types.js").FinishedJob} FinishedJob */

export const PERIODS = ["day", "week", "month"];
const ALL_USERS = "*";
const ROWS = 50;
/** An efficiency below this is marked, unless the job was too short to judge. */
const [LOW, SHORT_S] = [0.25, 300];

/**
 * @param {Route} route
 * @returns {Promise<import("../types.js").Screen>}
 */
export async function historyPage(route) {
  const chosen = route.params.get("user");
  const viewer = await get("viewer");
  const user = chosen === ALL_USERS ? null : (chosen ?? viewer.uid);
  const period = choice(route, "period", PERIODS);
  const jobs = await tolerate(report("finished", { period, user }), 400, 403, 404);
  /** @type {(label: string, value: string | null) => import("../dom.js").View} */
  const option = (label, value) => {
    const href = withParams(route, { user: value, page: null });
    return h("a", { href, "aria-current": value === chosen && "true" }, label);
  };
  const users = h(
    "div",
    { class: "choices", role: "group", "aria-label": "user" },
    option("mine", null),
    option("all users", ALL_USERS),
  );
  const content = [
    heading("History", chosen && chosen !== ALL_USERS && h("span", { class: "subtitle" }, chosen)),
    h("div", { key: "toolbar", class: "toolbar" }, users, choices(route, "period", PERIODS)),
    jobs instanceof ApiError ? invalidFilter(jobs) : results(route, jobs, period, viewer),
  ];
  return { title: "History", content };
}

/**
 * @param {Route} route
 * @param {{total: number, rows: FinishedJob[]}} jobs
 * @param {string} period
 * @param {import("../types.js").Viewer} viewer
 */
function results(route, { total, rows }, period, viewer) {
  if (total === 0) return card("Finished jobs", null, empty(`No job ended in the last ${period}.`));
  const { offset, limit } = paging(route, ROWS);
  const listed = rows.length < total ? `the last ${count(rows.length)} of ` : "";
  return card(
    "Finished jobs",
    [listed + plural(total, "job"), pager(route, { total: rows.length, offset, limit })],
    table(columns(route, viewer), rows.slice(offset, offset + limit), (_, index) => index),
    note(
      "Used: CPU time, and the largest step's memory and GPU load, as shares of the allocation.",
    ),
  );
}

/**
 * @param {Route} route
 * @param {import("../types.js").Viewer} viewer
 * @returns {import("../widgets/table.js").Column<FinishedJob>[]}
 */
function columns(route, viewer) {
  /** @type {(field: "cpu_efficiency" | "memory_efficiency" | "gpu_efficiency") => import("../widgets/table.js").Column<FinishedJob>} */
  const used = (field) => ({
    label: "Used",
    kind: "number",
    cell: (job) => {
      const share = job[field];
      if (share === null) return null;
      const isLow = share < LOW && job.elapsed_s >= SHORT_S;
      return h("span", { class: isLow && "state warning" }, percent(share, 1));
    },
  });
  return [
    {
      label: "Job ID",
      // Once a job is purged, only its owner and administrators have a page for it.
      cell: (job) =>
        job.user === viewer.user || viewer.is_administrator ? jobLink(job.id) : job.id,
    },
    { label: "Name", kind: "text", cell: (job) => job.name },
    {
      label: "User",
      cell: (job) => link(withParams(route, { user: job.user, page: null }), job.user),
    },
    { label: "Account", kind: "text", cell: (job) => job.account },
    { label: "Partition", kind: "text", cell: (job) => job.partition },
    { label: "State", cell: (job) => stateLabel(job.state) },
    { label: "Exit", cell: (job) => job.exit_code },
    { label: "Ended", kind: "number", cell: (job) => timestamp(job.end_time) },
    { label: "Elapsed", kind: "number", cell: (job) => duration(job.elapsed_s) },
    { label: "CPUs", kind: "number", cell: (job) => amount(job.cpus, count) },
    used("cpu_efficiency"),
    { label: "Memory", kind: "number", cell: (job) => amount(job.memory_mb, memory) },
    used("memory_efficiency"),
    { label: "GPUs", kind: "number", cell: (job) => amount(job.gpus, count) },
    used("gpu_efficiency"),
  ];
}
