// Paging, search and the node map with 100,000 job records and 10,000 nodes. Prints how long each
// takes, and asserts no time.

import assert from "node:assert/strict";

import { card, column, eventually, finish, launch, open, shows, step, visit } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

const USER = "backup";
const [ARRAYS, TASKS] = [100, 1000];
const JOB_IDS = column("Jobs", 1);
const REPLY_BYTES_MAX = 100_000;
// Cloud nodes are powered down, so they need no daemon and are never contacted.
const LINES = [
  "MaxJobCount=200000",
  "SuspendProgram=/bin/true",
  "ResumeProgram=/bin/true",
  "SuspendTime=86400",
  "MessageTimeout=60",
  "NodeName=cloud[1-9998] CPUs=64 RealMemory=4000 Weight=2 State=CLOUD",
];

const cluster = new Cluster("--controllers", "1", ...LINES.flatMap((line) => ["--line", line]));
const arrays = [];

await step("submit 100,000 jobs", async () => {
  for (let number = 0; number < ARRAYS; number++) {
    const id = cluster.sbatch(USER, "-H", `-a0-${TASKS - 1}`, `-Jsweep-${number}.`);
    // Pending tasks share one record and one row, until an update of some of them splits it.
    cluster.run(USER, "scontrol", "update", `job=${id}_[1-${TASKS - 1}]`, "comment=split");
    arrays.push(id);
  }
});

const browser = await launch();
const page = await open(browser, `${cluster.address()}#token=${cluster.token(USER)}`);
const ids = () => page.locator(JOB_IDS).allTextContents();

async function turn(label, expected) {
  await page.getByRole("link", { name: label, exact: true }).click();
  await shows(page, ".pager span", [expected]);
}

await step("my jobs", () => shows(page, `${card("Pending")} .aside a`, ["100,000 jobs"]));

await step("overview", async () => {
  await visit(page, "#/overview");
  await shows(page, ".figure strong", /^0\n100,000\n/);
});

await step("first page of the queue", async () => {
  const reply = page.waitForResponse(/api\/jobs/);
  await visit(page, "#/jobs?sort=id");
  await shows(page, "#total, .pager span", ["100,000 jobs", "Page 1 of 2,000"]);
  assert.ok((await (await reply).body()).length < REPLY_BYTES_MAX);
});

await step("next page", async () => {
  const first = await ids();
  await turn("Next", "Page 2 of 2,000");
  assert.equal(new Set([...first, ...(await ids())]).size, 100);
});

await step("last page", async () => {
  await turn("Last", "Page 2,000 of 2,000");
  const last = await ids();
  assert.equal(last.filter((id) => id.startsWith(`${arrays.at(-1)}_`)).length, 50);
});

await step("sort by name", async () => {
  await page.getByRole("link", { name: "Name", exact: true }).click();
  await shows(page, column("Jobs", 2), Array(50).fill("sweep-0."));
});

await step("search", async () => {
  await page.getByLabel("Search").fill("sweep-57.");
  await shows(page, "#total", ["1,000 jobs"]);
});

await step("live update", async () => {
  cluster.sbatch(USER, "-H", "-Jsweep-57.late");
  await shows(page, "#total", ["1,001 jobs"]);
});

await step("page of a job", async () => {
  await visit(page, `#/jobs/${arrays[57]}_500`);
  await shows(page, ".reason", /JobHeldUser/);
});

await step("map of 10,000 nodes", async () => {
  await visit(page, "#/nodes");
  await eventually(async () => assert.equal(await page.locator(".node-map a").count(), 10_000));
});

await step("a node's state changes on the map", async () => {
  cluster.run("root", "scontrol", "update", "nodename=cloud5000", "state=drain", "reason=test");
  await page.locator(".node-map a.warning").click();
  await shows(page, "h1", ["Node cloud5000"]);
});

await finish(browser);
