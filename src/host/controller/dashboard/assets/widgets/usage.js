// A job's use of CPUs, memory and GPUs over time against its request, and what to request next time.

import { h } from "../dom.js";
import { count, duration, memory, plural, visible } from "../format.js";
import { chart, legend } from "./columns.js";
import { card, empty, note } from "./layout.js";

/** @typedef {import("../types.js").JobUsage} JobUsage */

const LABELS = 4;

/** @param {number} value */
const decimal = (value) => (value < 100 ? String(Number(value.toFixed(1))) : count(value));

/** @param {JobUsage} usage */
export function usageCards(usage) {
  const { job, allocated, nodes, nodes_sampled: sampled, points, advice } = usage;
  if (job.state === "PENDING") return [];
  const plots = [
    plot(usage, "CPUs", "cpus", decimal),
    plot(usage, "Memory", "memory_mb", memory),
    allocated.gpus > 0 && plot(usage, "GPUs", "gpus", decimal),
  ];
  const key = [legend([["busy", "used"]]), h("span", { class: "requested" }, "requested")].flat();
  const items = advice.map(({ text, option }) =>
    h(
      "li",
      {},
      option !== null && h("code", { class: "tag" }, option),
      h("span", {}, visible(text)),
    ),
  );
  return [
    points.length === 0
      ? card("Usage", null, empty("No usage has been measured."))
      : card(
          "Usage",
          key,
          h("div", { class: "plots" }, plots),
          sampled < nodes &&
            note(`Use and request are those of ${sampled} of the job's ${plural(nodes, "node")}.`),
        ),
    items.length > 0 &&
      card(
        "What to request next time",
        null,
        h("div", { class: "explanation" }, h("ul", {}, items)),
      ),
  ];
}

/**
 * @param {JobUsage} usage
 * @param {string} title
 * @param {"cpus" | "memory_mb" | "gpus"} field
 * @param {(value: number) => string} format
 */
function plot({ job, allocated, points }, title, field, format) {
  const requested = allocated[field];
  const samples = points.flatMap(({ time, [field]: value }) =>
    value === null ? [] : { time, value },
  );
  const figure = (/** @type {string} */ summary, /** @type {import("../dom.js").View} */ body) =>
    h("figure", {}, h("figcaption", {}, h("b", {}, title), h("small", {}, summary)), body);
  if (samples.length === 0) return figure(`request ${format(requested)}`, empty("Not measured."));

  const peak = Math.max(...samples.map(({ value }) => value));
  const mean = samples.reduce((sum, { value }) => sum + value, 0) / samples.length;
  const request = requested > 0 ? `request ${format(requested)}` : "no request";
  const summary = `mean ${format(mean)}, peak ${format(peak)}, ${request}`;

  const start = Math.min(job.start_time ?? Infinity, points[0].time);
  const span = Math.max(points[points.length - 1].time - start, 1);
  const top = Math.max(requested, peak) || 1;
  const y = (/** @type {number} */ value) => (100 - (100 * value) / top).toFixed(1);
  const x = (/** @type {number} */ time) => ((100 * (time - start)) / span).toFixed(1);
  // A sample describes the interval before it.
  const left = samples[0].time === points[0].time ? 0 : x(samples[0].time);
  const line = `M${left},${y(samples[0].value)} ${samples.map(({ time, value }) => `${x(time)},${y(value)}`).join(" ")}`;
  const image = h(
    "svg",
    {
      class: "plot",
      viewBox: "0 0 100 100",
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": `${title} over ${duration(span)}: ${summary}`,
    },
    h("path", { class: "area", d: `${line} V100 H${left}` }),
    h("path", { class: "used", d: line }),
    requested > 0 && h("path", { class: "request", d: `M0,${y(requested)} H100` }),
  );
  const times = Array.from({ length: LABELS }, (_, index) => duration((index * span) / LABELS));
  return figure(summary, chart(image, times, { top, format }));
}
