// Tables, with sorting and paging by the controller. Both are links, so every view has an address.

import { h } from "../dom.js";
import { NONE, count, visible } from "../format.js";
import { withParams } from "../route.js";

/** @typedef {import("../route.js").Route} Route */

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} label
 * @property {(row: Row) => import("../dom.js").Content} cell
 * @property {"number" | "text" | "wide"} [kind] `text` is truncated; `wide` takes the spare width
 * @property {string} [sort] the field to sort by, with `-` if descending order comes first
 */

/**
 * @template Row
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 * @param {(row: Row, index: number) => string | number} key
 * @param {Route} [route] makes the columns sortable
 */
export function table(columns, rows, key, route) {
  const body = rows.map((row, index) =>
    h(
      "tr",
      { key: key(row, index) },
      columns.map((column) => cell(column, row)),
    ),
  );
  const head = h(
    "tr",
    {},
    columns.map((column) => headerCell(column, route)),
  );
  return h(
    "div",
    { class: "scroller" },
    h("table", {}, h("thead", {}, head), h("tbody", {}, body)),
  );
}

/**
 * @template Row
 * @param {Column<Row>} column
 * @param {Row} row
 */
function cell(column, row) {
  const value = column.cell(row);
  if (typeof value !== "string") return h("td", { class: column.kind }, value ?? NONE);
  const text = visible(value);
  return h("td", { class: column.kind, title: column.kind === "text" && text }, text || NONE);
}

/**
 * @template Row
 * @param {Column<Row>} column
 * @param {Route} [route]
 */
function headerCell({ label, kind, sort }, route) {
  if (!route || !sort) return h("th", { scope: "col", class: kind }, label);
  const [field, current] = [sort.replace(/^-/, ""), route.params.get("sort")];
  const order = (current === field && "ascending") || (current === `-${field}` && "descending");
  const next = order ? { ascending: `-${field}`, descending: field }[order] : sort;
  const link = h("a", { href: withParams(route, { sort: next, page: null }) }, label);
  return h("th", { scope: "col", class: kind, "aria-sort": order }, link);
}

/**
 * The request parameters for the page that the address names.
 * @param {Route} route
 * @param {number} limit
 */
export function paging(route, limit) {
  const page = Number(route.params.get("page"));
  const offset =
    Number.isSafeInteger(page * limit) && page > 1 ? (Math.floor(page) - 1) * limit : 0;
  return { offset, limit, sort: route.params.get("sort") };
}

/**
 * @param {Route} route
 * @param {{total: number, offset: number, limit: number}} page
 */
export function pager(route, { total, offset, limit }) {
  const [current, last] = [offset / limit + 1, Math.max(1, Math.ceil(total / limit))];
  if (last === 1 && current === 1) return null;
  /** @type {(label: string, number: number) => import("../dom.js").View} */
  const step = (label, number) => {
    const target = withParams(route, { page: number === 1 ? null : number });
    return h("a", { href: target, "aria-disabled": number === current && "true" }, label);
  };
  return h(
    "nav",
    { class: "pager", "aria-label": "Paging" },
    h("span", { class: "muted" }, `Page ${count(current)} of ${count(last)}`),
    step("First", 1),
    step("Previous", Math.min(Math.max(current - 1, 1), last)),
    step("Next", Math.min(current + 1, last)),
    step("Last", last),
  );
}
