// The reservations that `scontrol show reservation` shows the viewer.

import { get } from "../api.js";
import { h } from "../dom.js";
import { timestamp } from "../format.js";
import { jobsLink } from "../widgets/job-table.js";
import { card, empty, heading } from "../widgets/layout.js";
import { table } from "../widgets/table.js";

/** @returns {Promise<import("../types.js").Screen>} */
export async function reservationsPage() {
  const { now, rows } = await get("reservations");
  /** @type {import("../widgets/table.js").Column<import("../types.js").Reservation>[]} */
  const columns = [
    { label: "Name", cell: (row) => jobsLink("reservation", row.name) },
    {
      label: "State",
      cell: (row) =>
        row.start_time <= now && now < row.end_time
          ? h("span", { class: "state busy" }, "active")
          : h("span", { class: "state neutral" }, "inactive"),
    },
    { label: "Start", cell: (row) => timestamp(row.start_time) },
    { label: "End", cell: (row) => timestamp(row.end_time) },
    { label: "Nodes", kind: "text", cell: (row) => row.nodelist },
    { label: "Resources", kind: "text", cell: (row) => row.tres },
    { label: "For", kind: "text", cell: (row) => row.access },
    { label: "Flags", kind: "text", cell: (row) => row.flags.join(", ") },
  ];
  const body =
    rows.length > 0
      ? table(columns, rows, (row) => row.name)
      : empty("There are no reservations that you may see.");
  return { title: "Reservations", content: [heading("Reservations"), card("List", null, body)] };
}
