// Running jobs, and the pending jobs for which the scheduler has planned a start.

import { ApiError, get, tolerate } from "../api.js";
import { choice, choices, invalidFilter, selection, toolbar } from "../widgets/filters.js";
import { gantt, ganttLegend } from "../widgets/gantt.js";
import { JOB_HINTS } from "../widgets/job-table.js";
import { card, empty, heading, note } from "../widgets/layout.js";
import { pager, paging } from "../widgets/table.js";

/** Running jobs on a page, and as many planned ones. */
const ROWS = 25;
/** Seconds to show after now. @type {Record<string, number | undefined>} */
const RANGES = { fit: undefined, "1h": 3600, "6h": 21_600, "24h": 86_400, "7d": 604_800 };

/**
 * @param {import("../route.js").Route} route
 * @returns {Promise<import("../types.js").Screen>}
 */
export async function timelinePage(route) {
  const timeline = await tolerate(
    get("timeline", { ...selection(route), ...paging(route, ROWS) }),
    400,
  );
  const content = [
    heading("Timeline"),
    toolbar(route, JOB_HINTS, choices(route, "range", Object.keys(RANGES))),
    timeline instanceof ApiError ? invalidFilter(timeline) : chart(route, timeline),
  ];
  return { title: "Timeline", content };
}

/**
 * @param {import("../route.js").Route} route
 * @param {import("../types.js").Timeline} timeline
 */
function chart(route, timeline) {
  const { running, planned } = timeline;
  const total = Math.max(running.total, planned.total);
  const ahead = RANGES[choice(route, "range", Object.keys(RANGES))];
  const isEmpty = running.rows.length + planned.rows.length === 0;
  return card(
    "Running and planned jobs",
    [ganttLegend(timeline), pager(route, { ...running, total })],
    isEmpty ? empty("No running or planned job matches.") : gantt(timeline, ahead),
    !isEmpty &&
      note(
        "Bars end at the time limit. The plan changes when jobs end early or others are submitted.",
      ),
  );
}
