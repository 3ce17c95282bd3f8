// The table of jobs, as in the queue and on the pages of nodes and arrays.

import { NONE, count, duration, memory, timestamp, visible } from "../format.js";
import { href } from "../route.js";
import { condition, narrowed } from "./filters.js";
import { link } from "./layout.js";
import { stateLabel } from "./states.js";
import { table } from "./table.js";

/** @typedef {import("../types.js").Job} Job */

export const JOB_HINTS = {
  search: "Search ID, name, user or account",
  filter: "Filter, such as partition=gpu cpus>=8 wait>1h",
};

/** @param {number | null} seconds */
export function timeLimit(seconds) {
  return seconds === null ? "unlimited" : duration(seconds);
}

/**
 * A link to the jobs with this value.
 * @param {string} field
 * @param {string} value
 * @param {import("../route.js").Route} [route] a list of jobs to narrow down
 */
export function jobsLink(field, value, route) {
  if (value === "") return NONE;
  const filter = field === "partition" ? `${field}=${value}` : condition(field, value);
  return link(route ? narrowed(route, filter) : href("jobs", "", { filter }), visible(value));
}

/**
 * A link to a job's page. A range of tasks leads to their array.
 * @param {string} id
 */
export function jobLink(id) {
  return link(href("jobs", id.replace(/_\[.*/, "")), id);
}

/**
 * @param {Job[]} jobs
 * @param {import("../route.js").Route} [route] makes the table sortable and filterable
 */
export function jobTable(jobs, route) {
  return table(jobColumns(route), jobs, (job) => job.job_id, route);
}

/**
 * @param {import("../route.js").Route} [route]
 * @returns {import("./table.js").Column<Job>[]}
 */
export function jobColumns(route) {
  /** @type {(label: string, field: "user" | "account" | "partition" | "qos") => import("./table.js").Column<Job>} */
  const facet = (label, field) => ({
    label,
    sort: field,
    cell: (job) => jobsLink(field, job[field], route),
  });
  return [
    {
      label: "Job ID",
      sort: "id",
      kind: "text",
      cell: (job) => link(href("jobs", job.query_id), job.id),
    },
    { label: "Name", sort: "name", kind: "text", cell: (job) => job.name },
    facet("User", "user"),
    facet("Account", "account"),
    facet("Partition", "partition"),
    facet("QOS", "qos"),
    { label: "State", sort: "state", cell: (job) => stateLabel(job.state) },
    { label: "Nodes or reason", sort: "reason", kind: "text", cell: place },
    { label: "CPUs", sort: "-cpus", kind: "number", cell: (job) => count(job.cpus) },
    { label: "Memory", sort: "-mem", kind: "number", cell: (job) => amount(job.memory_mb, memory) },
    { label: "GPUs", sort: "-gpus", kind: "number", cell: (job) => amount(job.gpus, count) },
    { label: "Elapsed", sort: "-elapsed", kind: "number", cell: elapsed },
    {
      label: "Limit",
      sort: "-timelimit",
      kind: "number",
      cell: (job) => timeLimit(job.time_limit_s),
    },
    { label: "Priority", sort: "-priority", kind: "number", cell: (job) => count(job.priority) },
    {
      label: "Submitted",
      sort: "-submit",
      kind: "number",
      cell: (job) => timestamp(job.submit_time),
    },
  ];
}

/**
 * @param {number} value
 * @param {(value: number) => string} format
 */
export function amount(value, format) {
  return value > 0 ? format(value) : NONE;
}

/** @param {Job} job */
function place(job) {
  return job.state === "PENDING" ? `(${job.reason})` : job.nodelist;
}

/** @param {Job} job */
function elapsed(job) {
  return job.state === "PENDING" ? NONE : duration(job.elapsed_s);
}
