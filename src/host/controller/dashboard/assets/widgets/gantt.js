// Running and planned jobs as bars on a time axis.

import { h } from "../dom.js";
import { clock, day, plural, timestamp, visible } from "../format.js";
import { href } from "../route.js";

/** @typedef {import("../types.js").Job} Job */
/** @typedef {{from: number, to: number}} Range */

const [MINUTE, HOUR, DAY] = [60, 3600, 86_400];
/** Distances between ticks, in seconds. */
const STEPS = [
  ...[1, 2, 5, 10, 15, 30].map((minutes) => minutes * MINUTE),
  ...[1, 2, 3, 6, 12].map((hours) => hours * HOUR),
  ...[1, 2, 7].map((days) => days * DAY),
];
const TICKS_MAX = 10;
/** As a percentage of the axis. */
const LABEL_WIDTH = 5;
const [AHEAD_MIN, AHEAD_MAX] = [10 * MINUTE, 28 * DAY];
/** Slurm plans a job without a time limit for a year. */
const UNLIMITED = 364 * DAY;

/**
 * @param {import("../types.js").Timeline} timeline
 * @param {number} [ahead] seconds to show after now; by default enough for all bars
 */
export function gantt({ now, running, planned }, ahead) {
  const range = rangeOf([...running.rows, ...planned.rows], now, ahead);
  const times = ticks(range);
  const lines = times.map((time) => h("i", { style: `left:${position(time, range)}%` }));
  const marker = h("i", { class: "now", style: `left:${position(now, range)}%` });
  /** @type {(time: number, text: string) => import("../dom.js").View} */
  const label = (time, text) =>
    h(time === now ? "b" : "span", { style: `left:${position(time, range)}%` }, text);
  const labels = times
    .filter((time) => Math.abs(position(time, range) - position(now, range)) > LABEL_WIDTH)
    .map((time) => label(time, clock(time) === "00:00" ? day(time) : clock(time)));
  return h(
    "div",
    { class: "gantt" },
    h("div", { key: "axis", class: "axis", "aria-hidden": "true" }, labels, label(now, "now")),
    h("div", { key: "grid", class: "grid", "aria-hidden": "true" }, lines, marker),
    running.rows.map((job) => row(job, range, "running")),
    planned.rows.map((job) => row(job, range, "planned")),
  );
}

/** @param {import("../types.js").Timeline} timeline */
export function ganttLegend({ running, planned }) {
  return [
    h(
      "span",
      { class: "legend" },
      h("i", { class: "bar running" }),
      `${plural(running.total, "job")} running`,
    ),
    h(
      "span",
      { class: "legend" },
      h("i", { class: "bar planned" }),
      `${plural(planned.total, "job")} planned`,
    ),
  ];
}

/**
 * @param {Job[]} jobs
 * @param {number} now
 * @param {number} [ahead]
 * @returns {Range}
 */
function rangeOf(jobs, now, ahead) {
  const ends = jobs
    .map((job) => (job.end_time ?? job.start_time ?? now) - now)
    .filter((end) => end < UNLIMITED / 2);
  const future = ahead ?? Math.min(1.03 * Math.max(AHEAD_MIN, ...ends), AHEAD_MAX);
  const oldest = Math.max(future / 30, ...jobs.map((job) => now - (job.start_time ?? now)));
  return { from: now - Math.min(oldest, future / 3), to: now + future };
}

/**
 * Round times of the browser's time zone.
 * @param {Range} range
 */
function ticks({ from, to }) {
  const step = STEPS.find((seconds) => (to - from) / seconds <= TICKS_MAX) ?? AHEAD_MAX;
  const zone = new Date(from * 1000).getTimezoneOffset() * MINUTE;
  const first = Math.ceil((from - zone) / step) * step + zone;
  return Array.from(
    { length: Math.floor((to - first) / step) + 1 },
    (_, index) => first + index * step,
  );
}

/**
 * A time as a percentage of the range, clamped to it.
 * @param {number} time
 * @param {Range} range
 */
function position(time, { from, to }) {
  return Number(Math.min(Math.max((100 * (time - from)) / (to - from), 0), 100).toFixed(2));
}

/**
 * @param {Job} job
 * @param {Range} range
 * @param {"running" | "planned"} kind
 */
function row(job, range, kind) {
  const [start, end] = [job.start_time ?? range.from, job.end_time ?? Infinity];
  const [left, right] = [position(start, range), position(end, range)];
  const until = job.end_time ? `until ${timestamp(job.end_time)}` : "without a time limit";
  const title = `${kind} from ${timestamp(job.start_time)} ${until}`;
  const bar = h("i", {
    class: `bar ${kind}${end > range.to ? " open" : ""}`,
    style: `left:${left}%;width:${right - left}%`,
    role: "img",
    "aria-label": title,
  });
  return h(
    "a",
    { key: job.job_id, class: "row", href: href("jobs", job.query_id), title },
    h("span", { class: "id" }, job.id),
    h("span", {}, visible(job.name)),
    h("span", { class: "muted" }, `${plural(job.cpus, "CPU")} · ${job.nodelist}`),
    h("span", { class: "track" }, start < range.to ? bar : h("small", {}, `${timestamp(start)} →`)),
  );
}
