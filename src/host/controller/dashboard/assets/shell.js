// The header and the banner around every page.

import { byId, h, render } from "./dom.js";
import { timestamp } from "./format.js";
import { currentRoute, href } from "./route.js";
import { token } from "./session.js";

/**
 * @typedef {object} Status
 * @property {import("./types.js").Summary | null} summary the cluster's and the viewer's name
 * @property {import("./types.js").Controllers | null} controllers
 * @property {boolean} isReachable whether the controller answered the last status request
 * @property {boolean} isStreaming
 * @property {boolean} isPaused
 * @property {string | null} failure why the page could not be updated
 * @property {number | null} updated when the page was last loaded
 */

const PRIVATE = "Jobs that squeue hides from you are neither listed nor counted.";
const SECTIONS = [
  ["", "My jobs"],
  ["overview", "Overview"],
  ["jobs", "Queue"],
  ["timeline", "Timeline"],
  ["history", "History"],
  ["trends", "Trends"],
  ["goodput", "Goodput"],
  ["nodes", "Nodes"],
  ["reservations", "Reservations"],
  ["accounts", "Accounts"],
  ["qos", "QOS"],
  ["licenses", "Licenses"],
  ["controllers", "Controllers"],
];

/** @param {Status | null} status null while signed out */
export function renderShell(status) {
  const logo = h("img", { src: "icon.svg", alt: "", width: 18, height: 18 });
  const cluster = status?.summary && h("span", { class: "cluster" }, status.summary.cluster);
  render(
    byId("header"),
    status && h("button", { class: "skip", "data-action": "skip" }, "Skip to content"),
    h("a", { class: "brand", href: href("") }, logo, "FLURM", cluster),
    status && [navigation(), session(status)],
  );
  render(byId("banner"), status && banner(status));
}

function navigation() {
  const { section } = currentRoute();
  const links = SECTIONS.map(([name, label]) =>
    h("a", { href: href(name), "aria-current": name === section && "page" }, label),
  );
  return h("nav", { "aria-label": "Pages" }, links);
}

/** @param {Status} status */
function session(status) {
  const [tone, label] = connection(status);
  return h(
    "div",
    { class: "session" },
    h("span", { id: "connection", class: `state ${tone}` }, label),
    h("button", { "data-action": "pause" }, status.isPaused ? "Resume" : "Pause"),
    h("span", { id: "viewer", class: "muted" }, status.summary?.user),
    status.summary?.jobs_are_private && h("span", { class: "tag", title: PRIVATE }, "PrivateData"),
    token() !== null && h("button", { "data-action": "sign-out" }, "Sign out"),
  );
}

/** @param {Status} status */
function connection(status) {
  if (status.isPaused) return ["neutral", "Paused"];
  if (!status.isReachable) return ["bad", "Disconnected"];
  if (!status.controllers) return ["neutral", "Connecting"];
  if (!status.controllers.has_quorum) return ["bad", "No quorum"];
  return status.isStreaming ? ["good", "Live"] : ["warning", "Polling"];
}

/** @param {Status} status */
function banner({ controllers, isReachable, failure, updated }) {
  const age = updated ? ` This page was last updated ${timestamp(updated)}.` : "";
  /** @type {(title: string, ...text: import("./dom.js").Content[]) => import("./dom.js").View} */
  const notice = (title, ...text) => h("p", {}, h("strong", {}, `${title}. `), ...text, age);
  if (!isReachable) {
    const name = controllers?.answered_by;
    const others = controllers?.rows.map((row) => row.name).filter((other) => other !== name) ?? [];
    return notice(
      "Disconnected",
      `${name ?? "The controller"} does not respond; retrying.`,
      others.length > 0 && ` The dashboard is also served by ${others.join(", ")}.`,
    );
  }
  if (controllers && !controllers.has_quorum) {
    const link = h("a", { href: href("controllers") }, "controllers");
    return notice(
      "No quorum",
      "No job can be submitted or started until a majority of the ",
      link,
      " is up.",
    );
  }
  return failure !== null && notice("Update failed", `${failure}; retrying.`);
}
