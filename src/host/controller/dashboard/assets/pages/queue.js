// The queue. The controller searches, filters, sorts and pages it.

import { ApiError, get, tolerate } from "../api.js";
import { h } from "../dom.js";
import { plural } from "../format.js";
import { href } from "../route.js";
import { choice, choices, invalidFilter, selection, toolbar } from "../widgets/filters.js";
import { JOB_HINTS, jobTable } from "../widgets/job-table.js";
import { card, empty, heading, link } from "../widgets/layout.js";
import { pager, paging } from "../widgets/table.js";

/** @typedef {import("../route.js").Route} Route */

const STATES = ["active", "running", "pending", "finished", "all"];
const ROWS = 50;

/**
 * @param {Route} route
 * @returns {Promise<import("../types.js").Screen>}
 */
export async function queuePage(route) {
  const state = choice(route, "state", STATES);
  const query = {
    ...selection(route, state === "all" ? "" : `state=${state}`),
    ...paging(route, ROWS),
    sort: route.params.get("sort") ?? "id",
  };
  const page = await tolerate(get("jobs", query), 400);
  const content = [
    heading("Queue"),
    toolbar(route, JOB_HINTS, choices(route, "state", STATES)),
    page instanceof ApiError ? invalidFilter(page) : results(route, page, state),
  ];
  return { title: "Queue", content };
}

/**
 * @param {Route} route
 * @param {import("../types.js").Page<import("../types.js").Job>} page
 * @param {string} state
 */
function results(route, page, state) {
  const rows = page.count === page.total ? "" : ` in ${plural(page.total, "row")}`;
  const total = h("span", { id: "total" }, plural(page.count, "job") + rows);
  const body =
    page.rows.length > 0 ? jobTable(page.rows, route) : nothing(route, page.total, state);
  return card("Jobs", [total, pager(route, page)], body);
}

/**
 * @param {Route} route
 * @param {number} total
 * @param {string} state
 */
function nothing(route, total, state) {
  if (total > 0) return empty("This page is past the end of the list.");
  if (route.params.get("search") || route.params.get("filter")) {
    return empty(
      "No job matches. ",
      link(href("jobs", "", { state }), "Clear the search and the filter"),
    );
  }
  const purged =
    ["finished", "all"].includes(state) &&
    " Jobs leave the queue MinJobAge after they end; see History.";
  return empty(state === "all" ? "There are no jobs." : `There are no ${state} jobs.`, purged);
}
