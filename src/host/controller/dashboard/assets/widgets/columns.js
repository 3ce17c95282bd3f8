// A chart of stacked columns over time.

import { h } from "../dom.js";
import { clock, day } from "../format.js";

/** @typedef {{time: number, values: number[], text: string}} Stack */

const LABELS = 6;

/**
 * @param {import("../types.js").Period} period
 * @param {Stack[]} stacks the intervals that have data
 * @param {string[]} tones the colour of each value, from the bottom
 * @param {{top: number, format: (value: number) => string}} scale
 */
export function columnChart({ start, end, step_s: step }, stacks, tones, scale) {
  const columns = Array.from({ length: (end - start) / step }, (_, index) => {
    const time = start + index * step;
    const stack = stacks.find((one) => one.time === time);
    if (!stack) return h("span");
    const title = `${day(time)}, ${clock(time)}: ${stack.text}`;
    const parts = stack.values.map((value, at) =>
      h("i", { class: tones[at], style: `height:${((100 * value) / scale.top).toFixed(1)}%` }),
    );
    return h("span", { title, role: "img", "aria-label": title }, parts);
  });
  const count = columns.length % LABELS === 0 ? LABELS : LABELS + 1;
  const times = Array.from({ length: count }, (_, index) => {
    const time = start + (index * (end - start)) / count;
    return step > 3600 ? day(time) : clock(time);
  });
  return chart(h("div", { class: "plot" }, columns), times, scale);
}

/**
 * Puts axes around a plot.
 * @param {import("../dom.js").View} plot
 * @param {string[]} times the beginnings of equal intervals
 * @param {{top: number, format: (value: number) => string}} scale
 */
export function chart(plot, times, { top, format }) {
  const labels = times.map((time) => h("span", {}, time));
  const levels = [top, top / 2, 0].map((level) => h("span", {}, format(level)));
  return h(
    "div",
    { class: "chart" },
    h("div", { class: "scale", "aria-hidden": "true" }, levels),
    plot,
    h("div", { class: "times", "aria-hidden": "true" }, labels),
  );
}

/** @param {[string, string][]} entries tones and their meanings */
export function legend(entries) {
  return entries.map(([tone, label]) => h("span", { class: `state ${tone}` }, label));
}
