// What each user sees of their own jobs with PrivateData=jobs: sign-in links, usage, output, and
// sign-in by a proxy. These steps are part of pages.mjs, and use its cluster.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { card, column, eventually, open, shows, step, visit } from "./browser.mjs";

export const [USER, OTHER] = ["backup", "daemon"];

const PROXY_SECRET = "0123456789abcdef".repeat(2);
const MARKUP = `<img src=x onerror="alert(1)"></pre>&amp;`;
const OUTPUT_STATE = `${card("Output")} .state`;
/** Prints the files `part1` and `part2` as they appear. */
const ECHO = `echo "run \${SLURM_RESTART_COUNT:-0}"; echo warning >&2
for file in part1 part2; do
  until [ -e $file ]; do sleep 0.1; done
  cat $file && rm $file
done`;

/** Takes effect when the controllers next read their configuration. */
export function trustProxy(cluster) {
  const file = join(cluster.folder, "proxy.secret");
  writeFileSync(file, PROXY_SECRET, { mode: 0o600 });
  cluster.append("flurm.conf", `DashboardProxySecretFile=${file}`);
}

async function showsOwn(page, user, running, pending) {
  await shows(page, "h1, #viewer", [user, "My jobs"]);
  await shows(page, column("Running", 1), running);
  await shows(page, column("Pending", 1), pending);
}

/** `page` is the tab of USER, and `jobs` has the IDs of the jobs that pages.mjs has submitted. */
export async function userSteps(browser, cluster, page, jobs) {
  const other = await open(browser, cluster.link(OTHER, page.url()));
  const context = { cluster, page, other, jobs };
  await signInByLink(context);
  // Each uses one tab, and mostly waits.
  await Promise.all([usageAndOutput(context), otherUser(context)]);
}

async function signInByLink({ cluster, page, other, jobs }) {
  await step("a link from flurm dashboard opens on the user's own jobs, once", async () => {
    const link = cluster.link(USER, page.url());
    await page.goto(link);
    await showsOwn(page, USER, [jobs.running], [jobs.pending]);
    await shows(page, `${card("Pending")} tbody tr`, /waitingmainResources\w+ \d+, \d\d:/);
    await shows(page, column("Recently finished", 4), /failed/);
    await showsOwn(other, OTHER, [jobs.foreign], []);
    await shows(other, column("Recently finished", 1), []);
    assert.equal(page.url(), link.replace(/#.*/, "#/"));

    const token = await page.evaluate(() => sessionStorage.getItem("flurm-token"));
    const squeue = (jwt) =>
      cluster.run(USER, "sh", "-c", `SLURM_JWT=${jwt} squeue -h 2>&1 || echo refused`);
    assert.doesNotMatch(squeue(cluster.token(USER)), /refused$/);
    assert.match(squeue(token), /refused$/);

    other.expectedFailure = /40[14]/;
    await other.goto(link);
    await shows(other, "[role=alert]", /has been used/);
    await other.goto(cluster.link(OTHER, page.url()));
    await shows(other, "#viewer", [OTHER]);
  });
}

async function usageAndOutput({ cluster, page, jobs }) {
  await step("a running job has plots and advice", async () => {
    await page.getByRole("link", { name: jobs.running, exact: true }).click();
    await page.getByRole("img", { name: /^CPUs over .* request 4$/ }).waitFor();
    await page.getByRole("img", { name: /^Memory over .* request 400 MiB$/ }).waitFor();
    await shows(page, card("What to request next time"), /--/);
  });

  const id = cluster.sbatch(USER, "-Aphysics", "-H", "-oout", "-eerr", `--wrap=${ECHO}`);
  await step("output is live text, from pending through a requeue to the end", async () => {
    await visit(page, `#/jobs/${id}`);
    await shows(page, OUTPUT_STATE, ["waiting for the job to start"]);
    cluster.run(USER, "scontrol", "release", id);
    await shows(page, "#tail", ["run 0\n"]);
    const filler = "line\n".repeat(100);
    cluster.publish(USER, "part1", `${filler}\x1b[31m${MARKUP}\x1b[0m\r\n10%\r20%\r`);
    await shows(page, "#tail", [`run 0\n${filler}${MARKUP}\n20%`]);
    assert.equal(await page.locator("main img").count(), 0);
    assert.ok(await page.locator("#tail").evaluate((tail) => tail.scrollTop > 0));

    cluster.run(USER, "scontrol", "requeue", id);
    await eventually(() => assert.equal(cluster.run(USER, "squeue", "-hj", id, "-o%T"), "PENDING"));
    cluster.publish(USER, "part1", "é");
    cluster.publish(USER, "part2", "nd");
    cluster.run(USER, "scontrol", "update", `job=${id}`, "starttime=now");
    await shows(page, `${OUTPUT_STATE}, #tail`, ["ended", "run 1\nénd"]);
    await page.getByRole("link", { name: "stderr" }).click();
    await shows(page, "#tail", ["warning\n"]);
  });
}

async function otherUser({ cluster, other, jobs }) {
  await step("another user gets neither the page, nor usage, nor output", async () => {
    await visit(other, `#/jobs/${jobs.running}`);
    await shows(other, "h1", ["Not found"]);
    const headers = { Authorization: `Bearer ${cluster.token(OTHER)}` };
    for (const path of ["job-usage?", "job-output?stream=out&"]) {
      assert.equal(
        (await fetch(new URL(`api/${path}id=${jobs.running}`, other.url()), { headers })).status,
        404,
      );
    }
  });

  await step("a proxy signs its user in, if it has the secret", async () => {
    const proxy = (secret) =>
      other.setExtraHTTPHeaders({ "X-FLURM-User": OTHER, "X-FLURM-Proxy-Secret": secret });
    await visit(other, "#/");
    await other.getByRole("button", { name: "Sign out" }).click();
    await proxy(PROXY_SECRET.toUpperCase());
    await other.reload();
    await shows(other, "h1, pre", /^Sign in\nflurm dashboard\n/);
    await proxy(PROXY_SECRET);
    await other.reload();
    await showsOwn(other, OTHER, [jobs.foreign], []);
    await shows(other, ".session button", ["Pause"]);
    await other.close();
  });
}
