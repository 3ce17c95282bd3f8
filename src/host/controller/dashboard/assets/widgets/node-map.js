// One cell per node: its colour is the state, and its fills the shares of allocated CPUs and GPUs.

import { h } from "../dom.js";
import { count, percent } from "../format.js";
import { href } from "../route.js";
import { condition } from "./filters.js";
import { stateLabel, stateName, toneOf } from "./states.js";

/** The most nodes with labelled cells, and with cells of medium size. */
const [LABELLED_MAX, MEDIUM_MAX] = [160, 2000];

/** @param {import("../types.js").NodeMap} map */
export function nodeMap(map) {
  const total = map.names.length;
  const size = total <= LABELLED_MAX ? "labelled" : total <= MEDIUM_MAX ? "medium" : "small";
  const tones = map.states.map((group) => toneOf(group.value));
  const labels = map.states.map((group) => stateName(group.value));
  const cells = map.names.map((name, index) => {
    const [state, cpus, used] = [map.state[index], map.cpus[index], map.cpus_allocated[index]];
    const [gpus, gpusUsed] = [map.gpus[index], map.gpus_allocated[index]];
    const ofGpus = gpus > 0 ? ` and ${gpusUsed} of ${gpus} GPUs` : "";
    const attributes = {
      key: name,
      href: href("nodes", name),
      class: tones[state],
      style: used > 0 && `--load:${Math.round((100 * used) / cpus)}%`,
      title: `${name}: ${labels[state]}; ${used} of ${cpus} CPUs${ofGpus} allocated`,
      // The map is one tab stop; see `moveInMap`.
      tabindex: index > 0 && -1,
    };
    const gpuFill =
      gpus > 0 && h("i", { class: "gpu", style: `--load:${percent(gpusUsed, gpus)}` });
    return h("a", attributes, size === "labelled" && name, gpuFill);
  });
  const label = "Node map; the arrow keys move between nodes";
  return h("div", { class: `node-map ${size}`, role: "group", "aria-label": label }, cells);
}

/**
 * The number of nodes in each state, with links to them, and the colour of GPUs.
 * @param {import("../types.js").NodeMap} map
 */
export function legend({ states, gpus }) {
  /** @type {Map<string, number>} */
  const totals = new Map();
  for (const group of states) {
    // A plan for a node that is in use changes too often to deserve an entry.
    const state = group.value.replace(/-$/, "");
    totals.set(state, (totals.get(state) ?? 0) + group.count);
  }
  const entries = [...totals].sort().map(([state, nodes]) => {
    const target = href("nodes", "", { filter: condition("state", state) });
    return h(
      "a",
      { key: state, class: "legend", href: target },
      stateLabel(state),
      h("b", {}, count(nodes)),
    );
  });
  return [...entries, gpus.some(Boolean) && h("span", { class: "state gpu" }, "GPUs allocated")];
}

/**
 * Moves the focus if `event` is an arrow key, Home or End in a map.
 * @param {KeyboardEvent} event
 */
export function moveInMap(event) {
  const cell = event.target;
  if (!(cell instanceof HTMLElement) || !cell.parentElement?.matches(".node-map")) return;
  const cells = [...cell.parentElement.children];
  const index = cells.indexOf(cell);
  const columns = getComputedStyle(cell.parentElement).gridTemplateColumns.split(" ").length;
  const target = {
    ArrowLeft: index - 1,
    ArrowRight: index + 1,
    ArrowUp: index - columns,
    ArrowDown: index + columns,
    Home: 0,
    End: cells.length - 1,
  }[event.key];
  if (target === undefined) return;
  event.preventDefault();
  const next = cells[target];
  if (next instanceof HTMLElement) next.focus();
}
