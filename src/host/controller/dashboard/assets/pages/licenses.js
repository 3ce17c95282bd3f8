// The licenses and their use.

import { get } from "../api.js";
import { count } from "../format.js";
import { card, empty, gauge, heading } from "../widgets/layout.js";
import { table } from "../widgets/table.js";

/** @returns {Promise<import("../types.js").Screen>} */
export async function licensesPage() {
  const { rows } = await get("licenses");
  /** @type {import("../widgets/table.js").Column<import("../types.js").License>[]} */
  const columns = [
    { label: "Name", cell: (row) => row.name },
    {
      label: "In use",
      kind: "wide",
      cell: (row) => gauge(row.used, row.total, `${count(row.used)} of ${count(row.total)}`),
    },
    { label: "Reserved", kind: "number", cell: (row) => count(row.reserved) },
    { label: "Free", kind: "number", cell: (row) => count(Math.max(0, row.total - row.used)) },
  ];
  const body =
    rows.length > 0
      ? table(columns, rows, (row) => row.name)
      : empty("The cluster has no licenses.");
  return { title: "Licenses", content: [heading("Licenses"), card("List", null, body)] };
}
