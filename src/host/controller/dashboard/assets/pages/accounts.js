// Usage by account: the current load, and the fair-share tree of sshare.

import { get } from "../api.js";
import { h } from "../dom.js";
import { NONE, count, percent, visible } from "../format.js";
import { jobsLink } from "../widgets/job-table.js";
import { card, empty, gauge, heading, note } from "../widgets/layout.js";
import { table } from "../widgets/table.js";

/** @typedef {import("../types.js").Usage} Usage */
/** @typedef {import("../types.js").Share} Share */

/** @returns {Promise<import("../types.js").Screen>} */
export async function accountsPage() {
  const usage = await get("usage");
  return { title: "Accounts", content: [heading("Accounts"), loadCard(usage), sharesCard(usage)] };
}

/**
 * @param {unknown[]} rows
 * @param {number} total
 */
function truncation(rows, total) {
  return rows.length < total && `the first ${count(rows.length)} of ${count(total)}`;
}

/** @param {Usage} usage */
function loadCard({ accounts, accounts_total: total }) {
  const cpus = accounts.reduce((sum, row) => sum + row.running_cpus, 0);
  /** @type {import("../widgets/table.js").Column<import("../types.js").AccountLoad>[]} */
  const columns = [
    {
      label: "Account",
      cell: (row) => (row.account ? jobsLink("account", row.account) : "(none)"),
    },
    {
      label: "CPUs in use",
      kind: "wide",
      cell: (row) => gauge(row.running_cpus, cpus, count(row.running_cpus)),
    },
    { label: "GPUs in use", kind: "number", cell: (row) => count(row.running_gpus) },
    { label: "Running jobs", kind: "number", cell: (row) => count(row.running_jobs) },
    { label: "Pending jobs", kind: "number", cell: (row) => count(row.pending_jobs) },
    { label: "Pending CPUs", kind: "number", cell: (row) => count(row.pending_cpus) },
  ];
  const body =
    total > 0
      ? table(columns, accounts, (row) => row.account)
      : empty("No job is running or pending.");
  return card("Current load", truncation(accounts, total), body);
}

/** @param {Usage} usage */
function sharesCard({ shares, shares_total: total }) {
  if (total === 0) {
    return card("Fair share", null, empty("There are no associations that you may see."));
  }
  const most = Math.max(...shares.map((row) => row.usage_raw));
  /** @type {import("../widgets/table.js").Column<Share>[]} */
  const columns = [
    { label: "Account or user", cell: association },
    {
      label: "Usage in billing hours",
      kind: "wide",
      cell: (row) => gauge(row.usage_raw, most, billingHours(row.usage_raw)),
    },
    { label: "Effective usage", kind: "number", cell: (row) => percent(row.usage_effective, 1) },
    {
      label: "Shares",
      kind: "number",
      cell: (row) => (row.shares_raw === null ? NONE : count(row.shares_raw)),
    },
    {
      label: "Normalized shares",
      kind: "number",
      cell: (row) => (row.depth === 0 ? NONE : percent(row.shares_norm, 1)),
    },
    { label: "Fair-share factor", kind: "number", cell: (row) => row.fair_share?.toFixed(3) },
  ];
  return card(
    "Fair share",
    truncation(shares, total),
    table(columns, shares, (row) => [row.account, row.user, row.partition].join()),
    note(
      "Usage decays with PriorityDecayHalfLife, as in sshare. For totals over a period, use sreport.",
    ),
  );
}

/** @param {Share} row */
function association({ account, user, partition, depth }) {
  const name = user === null ? h("b", {}, visible(account)) : visible(user);
  return h(
    "span",
    { style: `margin-left:${depth}rem` },
    name,
    partition && h("small", {}, ` in ${partition}`),
  );
}

/** @param {number} seconds */
function billingHours(seconds) {
  const hours = seconds / 3600;
  return hours < 100 ? hours.toFixed(1) : count(hours);
}
