// Headings, cards, figures and messages.

import { h } from "../dom.js";
import { NONE, count, memory, percent, visible } from "../format.js";

/** @typedef {import("../dom.js").Content} Content */

/**
 * @param {string} title
 * @param {...Content} aside
 */
export function heading(title, ...aside) {
  return h("div", { class: "heading" }, h("h1", {}, title), ...aside);
}

/**
 * @param {string} title
 * @param {Content} aside shown opposite the title
 * @param {...Content} content
 */
export function card(title, aside, ...content) {
  const head = h("header", {}, h("h2", {}, title), h("div", { class: "aside" }, aside));
  return h("section", { key: title, class: "card", "aria-label": title }, head, ...content);
}

/** @param {...Content} content */
export function note(...content) {
  return h("p", { class: "note" }, ...content);
}

/** @param {...Content} content */
export function empty(...content) {
  return h("p", { class: "empty" }, ...content);
}

/**
 * @param {string} title
 * @param {string} text
 * @returns {import("../types.js").Screen}
 */
export function messagePage(title, text) {
  const content = [h("h1", {}, title), h("p", {}, visible(text))];
  return { title, content: h("div", { key: "message", class: "message" }, content) };
}

/**
 * @param {string} target
 * @param {...Content} content
 */
export function link(target, ...content) {
  return h("a", { href: target }, ...content);
}

/**
 * A bar. It is decoration: its value must also be given as text.
 * @param {number} part
 * @param {number} whole
 */
export function meter(part, whole, tone = "busy") {
  const width = whole > 0 ? Math.min(100, (100 * part) / whole) : 0;
  const fill = h("span", { style: `width:${width.toFixed(1)}%` });
  return h("span", { class: `meter ${tone}`, "aria-hidden": "true" }, fill);
}

/**
 * A bar with its value.
 * @param {number} part
 * @param {number} whole
 * @param {string} text
 */
export function gauge(part, whole, text, tone = "busy") {
  return h("span", { class: "gauge" }, meter(part, whole, tone), h("span", {}, text));
}

/**
 * A headline figure.
 * @param {string} label
 * @param {Content} value
 * @param {...Content} detail
 */
export function figure(label, value, ...detail) {
  return h(
    "div",
    { key: label, class: "figure" },
    h("span", { class: "muted" }, label),
    h("strong", {}, value),
    ...detail.map((part) => (typeof part === "string" ? h("small", {}, part) : part)),
  );
}

/** @param {import("../types.js").Capacity} of */
export function capacityFigures(of) {
  /** @type {(label: string, used: number, all: number, text: (n: number) => string, tone?: string) => import("../dom.js").View} */
  const allocated = (label, used, all, text, tone) =>
    figure(label, percent(used, all), `${text(used)} of ${text(all)}`, meter(used, all, tone));
  return [
    allocated("CPUs allocated", of.cpus_allocated, of.cpus, count),
    allocated("Memory allocated", of.memory_allocated_mb, of.memory_mb, memory),
    of.gpus > 0 && allocated("GPUs allocated", of.gpus_allocated, of.gpus, count, "gpu"),
  ];
}

/** @param {[string, Content][]} pairs names and values */
export function properties(pairs) {
  const rows = pairs.map(([name, value]) => {
    const shown = typeof value === "string" ? visible(value) : value;
    return h("div", { key: name }, h("dt", {}, name), h("dd", {}, shown || NONE));
  });
  return h("dl", { class: "properties" }, rows);
}
