// Utilization and waits over time, from the accounting storage.

import { ApiError, report, tolerate } from "../api.js";
import { h } from "../dom.js";
import { count, duration, percent, plural } from "../format.js";
import { columnChart, legend } from "../widgets/columns.js";
import { choice, choices } from "../widgets/filters.js";
import { card, empty, heading } from "../widgets/layout.js";
import { PERIODS } from "./history.js";

/** @typedef {import("../types.js").Resources} Resources */

/**
 * @param {import("../route.js").Route} route
 * @returns {Promise<import("../types.js").Screen>}
 */
export async function trendsPage(route) {
  const period = choice(route, "period", PERIODS);
  const [usage, waits] = await Promise.all([
    tolerate(report("utilization", { period }), 403),
    tolerate(report("waits", { period }), 400),
  ]);
  const content = [
    heading("Trends"),
    h("div", { key: "toolbar", class: "toolbar" }, choices(route, "period", PERIODS)),
    usage instanceof ApiError
      ? card("CPU utilization", null, empty(usage.message))
      : usageCards(usage),
    waits instanceof ApiError ? card("Waits", null, empty(waits.message)) : waitsCard(waits),
  ];
  return { title: "Trends", content };
}

/** @param {Resources["utilization"]} usage */
function usageCards({ period, points }) {
  if (points.length === 0) {
    return card("CPU utilization", null, empty("Usage appears after each full hour."));
  }
  /** @type {(title: string, kind: "cpus" | "gpus") => import("../dom.js").View} */
  const utilization = (title, kind) => {
    const stacks = points
      .filter((point) => point[kind] > 0)
      .map((point) => {
        const values = [point[`${kind}_allocated`], point[`${kind}_down`]].map(
          (it) => it / point[kind],
        );
        const text = `${percent(values[0], 1)} allocated, ${percent(values[1], 1)} down`;
        return { time: point.time, values, text };
      });
    const scale = { top: 1, format: (/** @type {number} */ share) => percent(share, 1) };
    const key = legend([
      ["busy", "allocated"],
      ["bad", "down"],
    ]);
    return card(title, key, columnChart(period, stacks, ["busy", "bad"], scale));
  };
  const pending = points.map(({ time, cpus_pending: cpus }) => ({
    time,
    values: [cpus],
    text: `${plural(Math.round(cpus), "CPU")} pending`,
  }));
  const top = 2 * Math.ceil(Math.max(1, ...points.map((point) => point.cpus_pending)) / 2);
  return [
    utilization("CPU utilization", "cpus"),
    points.some((point) => point.gpus > 0) && utilization("GPU utilization", "gpus"),
    card(
      "Pending CPUs",
      "average of the eligible jobs",
      columnChart(period, pending, ["warning"], { top, format: count }),
    ),
  ];
}

/** @param {Resources["waits"]} waits */
function waitsCard({ period, points, only_own: onlyOwn }) {
  if (points.length === 0) return card("Waits", null, empty("No job started in this period."));
  const stacks = points.map(({ time, jobs, median_s: median, high_s: high }) => ({
    time,
    values: [median, high - median],
    text: `${plural(jobs, "job")}, median ${duration(median)}, 90% within ${duration(high)}`,
  }));
  const top = 60 * Math.ceil(Math.max(1, ...points.map((point) => point.high_s)) / 60);
  return card(
    "Waits",
    [
      onlyOwn && "your jobs only",
      legend([
        ["busy", "median"],
        ["neutral", "90th percentile"],
      ]),
    ],
    columnChart(period, stacks, ["busy", "neutral"], { top, format: duration }),
  );
}
