// One job, array or hetjob: why it is pending, its fields, its steps and its history.

import { jobActions, outcome } from "../actions.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { count, duration, memory, plural, timestamp, visible } from "../format.js";
import { href } from "../route.js";
import { jobTable, jobsLink, timeLimit } from "../widgets/job-table.js";
import { card, heading, link, note, properties } from "../widgets/layout.js";
import { stateLabel } from "../widgets/states.js";
import { table } from "../widgets/table.js";

/** @typedef {import("../types.js").JobDetail} JobDetail */

/** The details of a history entry, which the page shows elsewhere. */
const REPEATED = /^(?:(?:JobId|State|User|Account)=\S+ ?)+| JobName=.*/gs;

/**
 * @param {import("../route.js").Route} route
 * @returns {Promise<import("../types.js").Screen>}
 */
export async function jobPage({ id }) {
  const [detail, history, viewer] = await Promise.all([
    get("job", { id }),
    get("history", { id }),
    get("viewer"),
  ]);
  const { job, members, steps } = detail;
  const title = `Job ${members ? id : job.id}`;
  const name = h("span", { id: "job-name", class: "subtitle" }, visible(job.name));
  const content = [
    heading(title, name, !members && stateLabel(job.state), jobActions(viewer, id, detail)),
    outcome(),
    pendingCard(await explain(id, detail)),
    h(
      "div",
      { key: "details", class: "columns" },
      detailsCard(detail),
      historyCard(history, members !== null),
    ),
    members && membersCard(id, members, detail.member_states),
    steps.length > 0 && stepsCard(steps),
  ];
  return { title, content };
}

/**
 * The detail explains only one record, while an array or hetjob may have several that are pending.
 * It has no forecast either.
 * @param {string} id
 * @param {JobDetail} detail
 * @returns {Promise<import("../types.js").Explanation>}
 */
async function explain(id, { job, explanation, members }) {
  const hasOthers = members?.rows.some(
    (row) => row.state === "PENDING" && row.job_id !== job.job_id,
  );
  if (members && (hasOthers || members.total > members.rows.length)) return get("explain", { id });
  if (explanation?.pending) return get("explain", { id });
  return { jobs: [], omitted: 0 };
}

/** @param {import("../types.js").Explanation} explanation */
function pendingCard(explanation) {
  const pending = explanation.jobs.filter((job) => job.pending);
  if (pending.length === 0) return null;
  const omitted =
    explanation.omitted > 0 && note(`${plural(explanation.omitted, "more record")} not shown.`);
  return card(
    "Why it is pending",
    null,
    pending.map((job) => explained(job, pending.length > 1)),
    omitted,
  );
}

/**
 * @param {import("../types.js").JobExplanation} job
 * @param {boolean} isOneOfSeveral
 */
function explained(job, isOneOfSeveral) {
  const findings = job.findings.map(({ reason, text, jobs }) => {
    const others = jobs.map((id) => link(href("jobs", id.replace(/_\[.*/, "")), id));
    const related = others.length > 0 && h("span", { class: "related" }, "Related jobs:", others);
    return h(
      "li",
      {},
      h("span", { class: "reason" }, reason),
      h("span", {}, visible(text), related),
    );
  });
  const nodes = job.expected_nodes ? ` on ${job.expected_nodes}` : "";
  return h(
    "div",
    { key: job.id, class: "explanation" },
    isOneOfSeveral && h("h3", {}, job.id),
    h("ul", {}, findings),
    job.expected_start !== null &&
      h("p", {}, `Expected to start ${timestamp(job.expected_start)}${nodes}.`),
    forecast(job),
    job.suggestions.map((text) => h("p", {}, "Would start now: ", h("code", {}, visible(text)))),
  );
}

/** @param {import("../types.js").JobExplanation} job */
function forecast({ likely_start: likely, latest_start: latest }) {
  if (!likely || !latest) return null;
  const text = `Likely to start ${timestamp(likely)}, and with 90 % certainty by ${timestamp(latest)}.`;
  return h("p", { class: "forecast" }, text);
}

/** @param {JobDetail} detail */
function detailsCard({ job, attributes }) {
  const isPending = job.state === "PENDING";
  const resources = [plural(job.nodes, "node"), plural(job.cpus, "CPU"), memory(job.memory_mb)];
  if (job.gpus > 0) resources.push(plural(job.gpus, "GPU"));
  const nodes =
    job.nodelist && link(href("nodes", "", { filter: `name=${job.nodelist}` }), job.nodelist);
  /** @type {[string, import("../dom.js").Content][]} */
  const main = [
    ["User", jobsLink("user", job.user)],
    ["Account", jobsLink("account", job.account)],
    ["Partition", jobsLink("partition", job.partition)],
    ["QOS", job.qos],
    ["Priority", count(job.priority)],
    ["Resources", resources.join(", ")],
    [isPending ? "Planned nodes" : "Nodes", nodes],
    ["Submitted", timestamp(job.submit_time)],
    [isPending ? "Expected start" : "Started", timestamp(job.start_time)],
    [job.exit_code === null ? "Latest end" : "Ended", timestamp(job.end_time)],
    ["Elapsed", `${duration(job.elapsed_s)} of ${timeLimit(job.time_limit_s)}`],
    job.exit_code === null ? ["Reason", job.reason] : ["Exit code", job.exit_code],
  ];
  const further =
    attributes.length > 0 && properties(attributes.map(({ name, value }) => [name, value]));
  return card("Details", null, properties(main), further);
}

/**
 * @param {import("../types.js").History} history
 * @param {boolean} hasMembers
 */
function historyCard({ entries, incomplete }, hasMembers) {
  const items = entries.map((entry) =>
    h(
      "li",
      {},
      h("time", { class: "muted" }, timestamp(entry.time)),
      h("span", {}, hasMembers && `${entry.job} `, h("b", {}, entry.event)),
      stateLabel(entry.state),
      h("small", {}, visible(entry.detail.replace(REPEATED, ""))),
    ),
  );
  return card(
    "History",
    null,
    h("ol", { class: "history" }, items),
    incomplete && note(incomplete),
  );
}

/**
 * @param {string} id
 * @param {import("../types.js").Page<import("../types.js").Job>} members
 * @param {import("../types.js").Group[]} states
 */
function membersCard(id, members, states) {
  const counts = states.map((group) =>
    h("span", { class: "legend" }, stateLabel(group.value), h("b", {}, count(group.count))),
  );
  const all = link(href("jobs", "", { state: "all", filter: `id=${id}` }), "Open in the queue");
  const title = members.rows.some((job) => job.id.includes("+")) ? "Components" : "Array tasks";
  return card(title, [counts, all], jobTable(members.rows));
}

/** @param {import("../types.js").Step[]} steps */
function stepsCard(steps) {
  /** @type {import("../widgets/table.js").Column<import("../types.js").Step>[]} */
  const columns = [
    { label: "Step", cell: (step) => step.id },
    { label: "Name", kind: "text", cell: (step) => step.name },
    { label: "Nodes", kind: "text", cell: (step) => step.nodelist },
    { label: "Tasks", kind: "number", cell: (step) => count(step.tasks) },
    { label: "CPUs", kind: "number", cell: (step) => count(step.cpus) },
    { label: "Started", kind: "number", cell: (step) => timestamp(step.start_time) },
  ];
  return card(
    "Running steps",
    null,
    table(columns, steps, (step) => step.id),
  );
}
