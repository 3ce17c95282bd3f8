// Every page, sign-in, PrivateData, live updates and failover, on one cluster.

import assert from "node:assert/strict";

import { card, column, eventually, finish, launch, open, shows, step, visit } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import { OTHER, USER, trustProxy, userSteps } from "./users.mjs";

const NAME = `<img src=x onerror="alert(1)">'&amp;\n</td>\u001b[31m`;
const NAME_SHOWN = String.raw`<img src=x onerror="alert(1)">'&amp;\n</td>\u001b[31m`;
const JOB_IDS = column("Jobs", 1);

const launching = launch();
const cluster = new Cluster(
  ...["PriorityType=priority/multifactor", "Licenses=solver:4"].flatMap((line) => ["--line", line]),
);
const expiring = cluster.tokenLine(USER, 1);
const browser = await launching;
cluster.run("root", "sacctmgr", "-i", "add", "account", "physics");
cluster.run("root", "sacctmgr", "-i", "add", "user", `${USER},${OTHER}`, "account=physics");
const running = cluster.sbatch(USER, "-Aphysics", "-wn1", "-c4", "-t30", "-J", NAME);
cluster.run(USER, "sh", "-c", `scontrol update job=${running} comment="$(printf 'a\\377b')"`);
const foreign = cluster.sbatch(OTHER, "-Aphysics", "-wn2", "-c2", "-t20", "-Jsecret");
const pending = cluster.sbatch(USER, "-Aphysics", "-wn1", "-c3", "-t10", "-Jwaiting");
const array = cluster.sbatch(USER, "-Aphysics", "-H", "-a1-5", "-Jsweep");

const leader = cluster.control("leader");
const [follower, third] = ["c1", "c2", "c3"].filter((name) => name !== leader);
const address = cluster.address(follower);
const token = cluster.token(USER);
const page = await open(browser, address.slice(0, -1), /401/);

async function status(path, bearer = token, method = "GET", more = {}) {
  const headers = bearer ? { Authorization: `Bearer ${bearer}`, ...more } : more;
  const response = await fetch(address + path, { method, headers });
  await response.body?.cancel();
  return response.status;
}

function act(query, bearer = token, more = { "X-FLURM-Action": "1" }) {
  return status(`api/action?${query}`, bearer, "POST", more);
}

async function signIn(text) {
  await page.getByLabel("Token").fill(text);
  await page.keyboard.press("Enter");
}

await step("the API needs a valid token in a header, and only reads by default", async () => {
  for (const path of "summary jobs controllers node-map usage events finished".split(" ")) {
    assert.equal(await status(`api/${path}?token=${token}`, null), 401, path);
    assert.equal(await status(`api/${path}`, `${token}x`), 401, path);
    assert.equal(await status(`api/${path}`), 200, path);
  }
  assert.equal(await status("api/jobs", token, "POST"), 405);
  assert.equal(await status(`api/action?name=cancel&id=${running}`), 405);
  assert.equal(await act(`name=cancel&id=${running}`), 403);
  assert.equal(await status("api/finished?period=year"), 400);
  assert.equal(await status("api/jobs?offset=-1"), 400);
  assert.equal(await status("api/job"), 400);
  assert.equal(await status("..%2fmod.rs"), 404);
  assert.match((await fetch(address)).headers.get("content-security-policy"), /default-src 'none'/);
});

await step("sign-in refuses bad and expired tokens", async () => {
  await signIn("pässword");
  await shows(page, "[role=alert]", /not a token/);
  await signIn(`${token.slice(0, -8)}AAAAAAAA`);
  await shows(page, "[role=alert]", /refused the token/);
  await signIn(expiring);
  await shows(page, "[role=alert]", /expired/);
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
});

await step("a token in the fragment signs in and leaves the address", async () => {
  await page.goto("about:blank");
  page.expectedFailure = null;
  await page.goto(`${address}#token=${token}`);
  await shows(page, "#viewer, #connection", ["Live", USER]);
  assert.equal(page.url(), `${address}#/`);
  await visit(page, "#/overview");
  await shows(page, ".figure strong", /^2\n6\n75%\n/);
  await shows(page, column("Why jobs are pending", 1), /JobHeldUser/);
  await shows(page, column("Partitions", 1), ["main default"]);
});

await step("the queue searches, filters and sorts", async () => {
  await page.getByRole("link", { name: "Queue", exact: true }).click();
  await shows(page, "#total", ["8 jobs in 4 rows"]);
  await page.getByRole("link", { name: "CPUs", exact: true }).click();
  await shows(page, JOB_IDS, [running, pending, foreign, `${array}_[1-5]`]);
  await shows(page, column("Jobs", 2), [NAME_SHOWN, "waiting", "secret", "sweep"]);
  await page.keyboard.press("/");
  await page.keyboard.type("wait");
  await shows(page, JOB_IDS, [pending]);
  await page.reload();
  await shows(page, JOB_IDS, [pending]);
  await page.getByLabel("Search").fill("");
  await page.locator("tbody").getByRole("link", { name: OTHER }).click();
  await shows(page, JOB_IDS, [foreign]);
  page.expectedFailure = /40[034]/;
  await page.getByLabel("Filter").fill("<b>colour=red");
  await shows(page, "[role=alert]", /./);
  await visit(page, "#/jobs/999");
  await shows(page, "h1", ["Not found"]);
});

await step("a job's page says why it is pending, and its name stays text", async () => {
  await visit(page, `#/jobs/${pending}`);
  await shows(page, card("Why it is pending"), /needs 3 CPUs/);
  await shows(page, ".forecast", /^Likely to start .* 90 % certainty by /);
  await visit(page, `#/jobs/${array}`);
  await shows(page, card("Why it is pending"), /JobHeldUser/);
  await visit(page, `#/jobs/${running}`);
  await shows(page, "#job-name", [NAME_SHOWN]);
  await shows(page, ".history b", /^submitted\n.*started/s);
  assert.equal(await page.locator("main img").count(), 0);
  await shows(page, card("Details"), /Commenta\\xffb/);
  await visit(page, `#/jobs/${foreign}`);
  await shows(page, "#job-name, h2", ["secret", "Details", "History", "Running steps"]);
  assert.equal(await status(`api/job-output?id=${foreign}&stream=out`), 403);
});

await step("timeline, nodes and accounts", async () => {
  await visit(page, "#/timeline");
  await shows(page, ".row:has(.running) .id", [foreign, running]);
  await shows(page, ".row:has(.planned) .id", [pending]);
  const box = (id) => page.locator(`.row[href="#/jobs/${id}"] .bar`).boundingBox();
  const [first, second] = [await box(running), await box(pending)];
  assert.ok(second.x > first.x + first.width - 2 && Math.abs(first.width / second.width - 3) < 0.2);
  page.expectedFailure = null;
  await visit(page, "#/nodes");
  await shows(page, column("List", 2), ["allocated", "mixed"]);
  await page.locator(".node-map a").first().press("ArrowRight");
  await page.keyboard.press("Enter");
  await shows(page, "h1", ["Node n2"]);
  await shows(page, JOB_IDS, [foreign]);
  await visit(page, "#/accounts");
  await shows(page, `${card("Current load")} td`, ["physics", "6", "0", "2", "6", "8"]);
  await shows(page, column("Fair share", 1), new RegExp(`physics\n${USER}\n${OTHER}`));
});

// This job runs during the next step.
const script = "--wrap=timeout 1 sh -c 'while :; do :; done'; exit 3";
const failed = cluster.sbatch(USER, "-Aphysics", "-wn2", "--mem=100", "-J", NAME, script);

await step("reservations, QOS and licenses", async () => {
  const root = (line) => cluster.run("root", ...line.split(" "));
  root(
    "scontrol create reservation=repair start=now+30days duration=60 nodes=n1 users=root flags=maint",
  );
  root("sacctmgr -i add qos short priority=7 maxjobsperuser=3 maxtresperjob=cpu=2");
  await visit(page, "#/reservations");
  await shows(page, `${card("List")} tbody tr`, /^repair.*n1cpu=4Users=rootMAINT$/);
  await visit(page, "#/qos");
  await shows(page, `${card("List")} tbody tr`, /^short7.*MaxJobs=3MaxTRESPerJob=cpu=2/m);
  await visit(page, "#/licenses");
  await shows(page, `${card("List")} td`, ["solver", "0 of 4", "0", "4"]);
  root("scontrol delete reservation=repair");
});

await step("history has finished jobs with their efficiency, and trends have usage", async () => {
  const fields = () => cluster.run(USER, "sacct", "-nPXj", failed, "-oState");
  await eventually(() => assert.equal(fields(), "FAILED"));
  await visit(page, "#/history");
  await shows(page, `${card("Finished jobs")} tbody td:nth-child(-n + 2)`, [failed, NAME_SHOWN]);
  await shows(page, `${card("Finished jobs")} tbody tr`, /failed3:0.*100 MiB/);
  await shows(page, column("Finished jobs", 11), /^[1-9]\d*%$/);
  cluster.run("root", "sacctmgr", "-i", "roll", "now-1hour", "now+2hours");
  await visit(page, "#/trends");
  await page.waitForSelector(`${card("CPU utilization")} [aria-label*=allocated]`);
  await page.waitForSelector(`${card("Waits")} [aria-label*=median]`);
});

await step("goodput counts the failed job", async () => {
  await visit(page, "#/goodput?by=accounts");
  await shows(page, card("Suspect nodes"), /No node has more failures/);
  await shows(page, `${card("Node hours")} tbody`, /all.*physics/);
});

await step("with the opt-in, users change their own jobs and administrators nodes", async () => {
  page.expectedFailure = /403/;
  const press = (name) => page.getByRole("button", { name, exact: true }).click();
  const state = (id) => cluster.run(USER, "squeue", "-htall", "-j", id, "-o%T %r");
  cluster.append("slurm.conf", "SlurmctldParameters=dashboard_actions");
  cluster.run("root", "scontrol", "reconfigure");
  const own = cluster.sbatch(USER, "-Aphysics", "-a8-11", "-bnow+1day");
  await visit(page, `#/jobs/${own}_10`);
  await press("Hold");
  await eventually(() => assert.equal(state(`${own}_10`), "PENDING JobHeldUser"));
  cluster.run(USER, "scontrol", "hold", `${own}_9,${own}_11`);
  await press("Release");
  await eventually(() => assert.doesNotMatch(state(`${own}_10`), /Held/));
  await visit(page, `#/jobs/${own}`);
  await shows(page, column("Array tasks", 1), /^\d+_\[?8\]?\n\d+_9\n\d+_10\n\d+_11$/);
  page.once("dialog", (dialog) => dialog.accept());
  await press("Cancel");
  await eventually(() => assert.doesNotMatch(state(own), /PENDING/));

  for (const query of [
    `name=cancel&id=${foreign}`,
    `name=hold&id=${foreign}`,
    "name=drain&id=n1&reason=x",
  ]) {
    assert.equal(await act(query), 403, query);
  }
  for (const headers of [{}, { "X-FLURM-Action": "1", "Sec-Fetch-Site": "cross-site" }]) {
    assert.equal(await act(`name=cancel&id=${running}`, token, headers), 403);
  }
  assert.equal(await status("api/action", null, "OPTIONS"), 405);
  for (const id of ["0", "4294967295", "9".repeat(1000), "1_", "_", "1+1+1", "1,2"]) {
    assert.ok([400, 409].includes(await act(`name=hold&id=${encodeURIComponent(id)}`)), id);
  }
  assert.match(state(`${running},${foreign}`), /^RUNNING.*\nRUNNING/);

  const admin = await open(browser, `${address}#token=${cluster.token("root")}`);
  await visit(admin, "#/nodes/n2");
  await admin.getByLabel("Reason").fill("<b>fan</b>");
  await admin.getByRole("button", { name: "Drain" }).click();
  await shows(admin, ".heading .subtitle", ["<b>fan</b>"]);
  await admin.locator("main").getByRole("button", { name: "Resume" }).click();
  await shows(admin, ".heading .state", ["mixed"]);
  await admin.close();
});

await step("an update keeps the focus and the selection", async () => {
  await visit(page, "#/jobs?sort=-id");
  await shows(page, JOB_IDS, [`${array}_[1-5]`, pending, foreign, running]);
  await page.getByRole("link", { name: pending, exact: true }).focus();
  await page.getByText("waiting").evaluate((cell) => getSelection().selectAllChildren(cell));
  const added = cluster.sbatch(USER, "-H");
  await shows(page, JOB_IDS, [added, `${array}_[1-5]`, pending, foreign, running]);
  const kept = await page.evaluate(() => [document.activeElement.text, `${getSelection()}`]);
  assert.deepEqual(kept, [pending, "waiting"]);
  cluster.run(USER, "scancel", added, array);
});

await step("the page follows a failover, and reports lost quorum and connection", async () => {
  page.expectedFailure = /503|net::ERR_/;
  cluster.control("kill", leader);
  const added = cluster.sbatch(USER, "-H");
  await shows(page, JOB_IDS, [added, pending, foreign, running]);
  await visit(page, "#/controllers");
  await shows(page, `${card("Raft members")} tr`, new RegExp(`${leader}unreachable`));
  // A tab that becomes visible loads at once. The recovery below is left to the timers.
  const reload = () => page.dispatchEvent("body", "visibilitychange");
  cluster.control("kill", third);
  await reload();
  await shows(page, "#banner strong", /No quorum/);
  cluster.control("kill", follower);
  await reload();
  await shows(page, "#banner strong", /Disconnected/);

  cluster.append("slurm.conf", "PrivateData=jobs,nodes,partitions,usage");
  trustProxy(cluster);
  for (const name of [leader, follower, third]) cluster.control("restart", name);
  await shows(page, "#connection, #banner", ["Live", ""]);
  await shows(page, column("Raft members", 2), /leader/);
  cluster.run(USER, "scancel", added);
});

await step("PrivateData applies to the token's user", async () => {
  page.expectedFailure = /40[34]|503/;
  await visit(page, "#/overview");
  await shows(page, card("Nodes"), /PrivateData/);
  await shows(page, ".row .id", [running, pending]);
  await visit(page, `#/jobs?filter=user%3D${OTHER}`);
  await shows(page, card("Jobs"), /No job matches/);
  await visit(page, "#/nodes");
  await shows(page, "h1", ["Not permitted"]);
  await visit(page, `#/jobs/${foreign}`);
  await shows(page, "h1", ["Not found"]);
  assert.equal(await status(`api/history?id=${foreign}`), 404);
  await eventually(async () => assert.equal(await status(`api/finished?user=${OTHER}`), 403));
  assert.equal(await status("api/utilization"), 403);
  await visit(page, "#/accounts");
  await shows(page, column("Current load", 2), /^4$/m);
  assert.doesNotMatch(await page.locator("main").textContent(), new RegExp(OTHER));

  await visit(page, `#/jobs/${foreign}`);
  page.expectedFailure = /40[134]|503/; // A token from scontrol has no session to end.
  await page.getByRole("button", { name: "Sign out" }).click();
  await signIn(cluster.tokenLine(OTHER));
  await shows(page, "#job-name", ["secret"]);
});

await userSteps(browser, cluster, page, { running, pending, foreign });

await step("without Dashboard=yes nothing is served, and no log has the token", async () => {
  await page.close();
  cluster.replace("flurm.conf", "Dashboard=yes", "");
  cluster.run("root", "scontrol", "reconfigure");
  await eventually(async () => assert.equal(await status(""), 404));
  for (const path of ["main.js", "api/jobs", "api/events"]) assert.equal(await status(path), 404);
  assert.ok(!cluster.read(`log/${follower}`).includes(token.split(".")[2]));
});

await finish(browser);
