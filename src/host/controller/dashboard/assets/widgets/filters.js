// Search and filter fields. The filter language is that of `flurm console`.

import { h } from "../dom.js";
import { visible } from "../format.js";
import { withParams } from "../route.js";

/** @typedef {import("../route.js").Route} Route */

/**
 * Formats `field=value`, quoted if necessary.
 * @param {string} field
 * @param {string} value
 */
export function condition(field, value) {
  const quote = /^[\w.-]+$/.test(value) ? "" : value.includes('"') ? "'" : '"';
  return `${field}=${quote}${value}${quote}`;
}

/**
 * The request parameters for the fields of `toolbar`.
 * @param {Route} route
 * @param {string} [implied] further conditions
 */
export function selection(route, implied = "") {
  const filter = `${implied} ${route.params.get("filter") ?? ""}`.trim();
  return { filter, search: route.params.get("search") };
}

/**
 * The address of the same list with one more condition.
 * @param {Route} route
 * @param {string} added
 */
export function narrowed(route, added) {
  const filter = route.params.get("filter") ?? "";
  const isPresent = ` ${filter} `.includes(` ${added} `);
  return withParams(route, {
    filter: isPresent ? filter : `${filter} ${added}`.trim(),
    page: null,
  });
}

/**
 * Links that set one parameter. The first choice is the default.
 * @param {Route} route
 * @param {string} param
 * @param {string[]} values
 */
export function choices(route, param, values) {
  const chosen = choice(route, param, values);
  const links = values.map((value, index) => {
    const href = withParams(route, { [param]: index === 0 ? null : value, page: null });
    return h("a", { href, "aria-current": value === chosen && "true" }, value);
  });
  return h("div", { class: "choices", role: "group", "aria-label": param }, links);
}

/**
 * The value that is chosen among `choices`.
 * @param {Route} route
 * @param {string} param
 * @param {string[]} values
 */
export function choice(route, param, values) {
  return values.find((value) => value === route.params.get(param)) ?? values[0];
}

/**
 * @param {Route} route
 * @param {{search: string, filter: string}} hints placeholders
 * @param {import("../dom.js").Optional} [extra]
 */
export function toolbar(route, hints, extra) {
  /** @type {(param: "search" | "filter", label: string) => import("../dom.js").View} */
  const field = (param, label) =>
    h("input", {
      id: param,
      type: "search",
      "data-param": param,
      "aria-label": label,
      placeholder: hints[param],
      autocomplete: "off",
      spellcheck: "false",
      value: route.params.get(param) ?? "",
    });
  const fields = [field("search", "Search"), field("filter", "Filter")];
  return h("div", { key: "toolbar", class: "toolbar", role: "search" }, fields, extra);
}

/** @param {Error} error the controller's objection to a filter or sort order */
export function invalidFilter(error) {
  return h("p", { class: "problem", role: "alert" }, visible(error.message));
}
