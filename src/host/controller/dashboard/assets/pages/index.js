// Chooses the page for an address.

import { messagePage } from "../widgets/layout.js";
import { accountsPage } from "./accounts.js";
import { controllersPage } from "./controllers.js";
import { goodputPage } from "./goodput.js";
import { historyPage } from "./history.js";
import { jobPage } from "./job.js";
import { licensesPage } from "./licenses.js";
import { myJobsPage } from "./my-jobs.js";
import { nodePage } from "./node.js";
import { nodesPage } from "./nodes.js";
import { overviewPage } from "./overview.js";
import { qosPage } from "./qos.js";
import { queuePage } from "./queue.js";
import { reservationsPage } from "./reservations.js";
import { timelinePage } from "./timeline.js";
import { trendsPage } from "./trends.js";

/**
 * Fetches the data of a page, and describes it.
 * @param {import("../route.js").Route} route
 */
export async function page(route) {
  switch (route.section) {
    case "":
      return myJobsPage();
    case "overview":
      return overviewPage();
    case "jobs":
      return route.id ? jobPage(route) : queuePage(route);
    case "timeline":
      return timelinePage(route);
    case "nodes":
      return route.id ? nodePage(route) : nodesPage(route);
    case "history":
      return historyPage(route);
    case "trends":
      return trendsPage(route);
    case "goodput":
      return goodputPage(route);
    case "reservations":
      return reservationsPage();
    case "qos":
      return qosPage();
    case "licenses":
      return licensesPage();
    case "accounts":
      return accountsPage();
    case "controllers":
      return controllersPage();
    default:
      return messagePage("Page not found", "Choose a page from the menu.");
  }
}
