// A job's page in the cases that take too long for the gate: much output, scrolling, Pause, and a
// job that the controller has purged.

import assert from "node:assert/strict";

import { card, column, eventually, finish, launch, open, shows, step, visit } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

const USER = "backup";
const TAIL_MAX = 256 * 1024;
/** Runs the files `1`, `2` and so on as they appear. */
const SCRIPT = "while n=$((n + 1)); do until [ -e $n ]; do sleep 0.1; done; . ./$n; done";

const cluster = new Cluster("--controllers", "1", "--line", "MinJobAge=2");
const id = cluster.sbatch(USER, "-oout", "-Jchatty", `--wrap=${SCRIPT}`);
const browser = await launch();
const page = await open(browser, cluster.link(USER, cluster.address()));
const tail = page.locator("#tail");
let commands = 0;

async function prints(command, pattern) {
  cluster.publish(USER, String(++commands), command);
  await shows(page, "#tail", pattern);
}

await step("a character and an escape sequence may be split between replies", async () => {
  await page.getByRole("link", { name: id, exact: true }).click();
  await prints(String.raw`printf 'a\303'`, ["a"]);
  await prints(String.raw`printf '\251\033[3'`, ["aé"]);
  await prints(String.raw`printf '1mb\033]0;title\007\n'`, ["aéb\n"]);
});

await step("the view follows the end, unless it is scrolled up; a selection stays", async () => {
  await prints("seq 100", /\n100\n$/);
  assert.ok((await tail.evaluate((pre) => pre.scrollTop)) > 0);
  await tail.evaluate((pre) => {
    pre.scrollTop = 0;
    getSelection().setBaseAndExtent(pre.firstChild, 0, pre.firstChild, 3);
  });
  await prints("echo more", /more\n$/);
  assert.deepEqual(await tail.evaluate((pre) => [pre.scrollTop, `${getSelection()}`]), [0, "aéb"]);
});

await step("after a pause, the page skips to the end of 100 MB", async () => {
  await page.getByRole("button", { name: "Pause" }).click();
  cluster.publish(USER, String(++commands), "seq 12000000; touch written");
  await eventually(() => cluster.read("work/written"));
  await shows(page, "#tail", /more\n$/);
  await page.getByRole("button", { name: "Resume" }).click();
  await shows(page, "#tail", /\n12000000\n$/);
  await shows(page, `${card("Output")} .note`, /Only the end/);
  await prints("seq 40000", /\n40000\n$/);
  assert.ok((await tail.textContent()).length <= TAIL_MAX);
});

await step("a truncated file replaces the text", () => prints("echo new > out", ["new\n"]));

await step("a purged job keeps its page, with plots and output", async () => {
  page.expectedFailure = /404/;
  cluster.publish(USER, String(++commands), "exit");
  await shows(page, `${card("Details")} .aside`, ["from accounting"]);
  await visit(page, "#/");
  await page.reload();
  await shows(page, column("Recently finished", 2), ["chatty"]);
  await page.getByRole("link", { name: id, exact: true }).click();
  await shows(page, "#job-name, .heading .state, #tail", ["chatty", "completed", "new\n"]);
  await page.getByRole("img", { name: /^CPUs over/ }).waitFor();
});

await finish(browser);
