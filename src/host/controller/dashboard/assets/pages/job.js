// One job, array or hetjob: why it is pending, its usage, output, fields, steps and history.

import { jobActions, outcome } from "../actions.js";
import { ApiError, get, tolerate } from "../api.js";
import { h } from "../dom.js";
import { count, duration, memory, plural, timestamp, visible } from "../format.js";
import { STREAMS, outputCard } from "../output.js";
import { href } from "../route.js";
import { choice } from "../widgets/filters.js";
import { jobLink, jobTable, jobsLink, timeLimit } from "../widgets/job-table.js";
import { card, empty, heading, link, note, properties } from "../widgets/layout.js";
import { stateLabel } from "../widgets/states.js";
import { table } from "../widgets/table.js";
import { usageCards } from "../widgets/usage.js";

/** @typedef {import("../types.js").JobDetail} JobDetail */
/** @typedef {import("../types.js").JobUsage} JobUsage */

/** The details of a history entry, which the page shows elsewhere. */
const REPEATED = /^(?:(?:JobId|State|User|Account)=\S+ ?)+| JobName=.*/gs;

/** The last usage that was loaded. @type {{key: string, usage: JobUsage} | null} */
let kept = null;

/**
 * @param {import("../route.js").Route} route
 * @returns {Promise<import("../types.js").Screen>}
 */
export async function jobPage(route) {
  const { id } = route;
  const [detail, history, viewer] = await Promise.all([
    tolerate(get("job", { id }), 404),
    tolerate(get("history", { id }), 404),
    get("viewer"),
  ]);
  const isPurged = detail instanceof ApiError;
  const members = isPurged ? null : detail.members;
  const usage = members ? null : await loadUsage(id, viewer.uid);
  const measured = usage instanceof ApiError ? null : usage;
  const job = isPurged ? measured?.job : detail.job;
  if (!job) throw usage ?? detail;

  const title = `Job ${members ? id : job.id}`;
  const name = h("span", { id: "job-name", class: "subtitle" }, visible(job.name));
  const run = `${job.state} ${job.start_time}`;
  const follows = usage ? { id, stream: choice(route, "stream", STREAMS), run } : undefined;
  const idle = { key: "idle", class: "problem", role: "alert" };
  const content = [
    heading(
      title,
      name,
      !members && stateLabel(job.state),
      !isPurged && jobActions(viewer, id, detail),
    ),
    outcome(),
    measured?.idle_gpus && h("p", idle, visible(measured.idle_gpus)),
    !isPurged && pendingCard(await explain(id, detail)),
    usage instanceof ApiError
      ? card("Usage", null, empty(visible(usage.message)))
      : usage && usageCards(usage),
    follows && outputCard(follows),
    isPurged ? measured && purgedCard(measured) : recordCards(id, detail, history),
  ];
  return { title, content, follows };
}

/**
 * Returns null if the viewer may not see the job's usage and output. After a transient failure,
 * returns the last reply if there is one.
 * @param {string} id
 * @param {number} uid
 */
async function loadUsage(id, uid) {
  const key = `${uid} ${id}`;
  const usage = await tolerate(get("job-usage", { id }), 400, 403, 404, 429, 500, 503);
  if (usage instanceof ApiError) {
    if (usage.status <= 404) return null;
    return kept?.key === key ? kept.usage : usage;
  }
  kept = { key, usage };
  return usage;
}

/**
 * @param {string} id
 * @param {JobDetail} detail
 * @param {import("../types.js").History | ApiError} history
 */
function recordCards(id, detail, history) {
  const { members, steps } = detail;
  const events = !(history instanceof ApiError) && historyCard(history, members !== null);
  return [
    h("div", { key: "details", class: "columns" }, detailsCard(detail), events),
    members && membersCard(id, members, detail.member_states),
    steps.length > 0 && stepsCard(steps),
  ];
}

/** @param {JobUsage} usage */
function purgedCard({ job, nodes }) {
  const { start_time: start, end_time: end } = job;
  const elapsed = start && end ? end - start : 0;
  return card(
    "Details",
    "from accounting",
    properties([
      ["Started", timestamp(start)],
      ["Ended", timestamp(end)],
      ["Elapsed", `${duration(elapsed)} of ${timeLimit(job.time_limit_s)}`],
      ["Resources", plural(nodes, "node")],
    ]),
  );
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
    const others = jobs.map(jobLink);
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
