// The sources of updates, one at a time: events, polling, and none while paused or hidden.

import assert from "node:assert/strict";

import { finish, launch, open, shows, step, visit } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

const USER = "backup";
const STATE = "#connection, .figure:nth-child(2) a";

const cluster = new Cluster("--controllers", "1", "--accounting", "none");
const browser = await launch();
const page = await open(browser, cluster.address(), /401/);
await page.clock.install();

/** Lets a minute pass on the page's clock, and returns the requests that it tried to send. */
async function requestsInMinute() {
  await page.evaluate(() => {
    window.requests = [];
    window.fetch = (path) => new Promise(() => window.requests.push(path));
  });
  await page.clock.runFor(60_000);
  return page.evaluate(() => window.requests);
}

await step("an event updates the page without the periodic reload", async () => {
  await page.route(/app\.js/, async (route) => {
    const response = await route.fetch();
    const [source, interval] = [await response.text(), /(?<=STREAMING_INTERVAL_MS = )\w+/];
    assert.match(source, interval);
    await route.fulfill({ response, body: source.replace(interval, "1e9") });
  });
  await page.reload();
  await visit(page, `#token=${cluster.token(USER)}`);
  await page.getByRole("link", { name: "Overview" }).click();
  // The first change may be seen by the load that follows the stream's connection.
  for (const pending of ["1", "2", "3"]) {
    cluster.sbatch(USER, "-H");
    await shows(page, STATE, ["Live", pending]);
  }
});

await step("a paused page sends no request", async () => {
  await page.getByRole("button", { name: "Pause" }).click();
  await shows(page, STATE, ["Paused", "3"]);
  assert.deepEqual(await requestsInMinute(), []);
});

await step("without the event stream the page polls", async () => {
  page.expectedFailure = /ERR_FAILED/;
  await page.route(/api\/events/, (route) => route.abort());
  await page.reload();
  await shows(page, STATE, ["Polling", "3"]);
  cluster.sbatch(USER, "-H");
  await shows(page, STATE, ["Polling", "4"]);
});

await step("a hidden page sends no request, and resumes when it is visible", async () => {
  const setHidden = (value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  };
  await page.evaluate(setHidden, true);
  assert.deepEqual(await requestsInMinute(), []);
  await page.evaluate(setHidden, false);
  await page.waitForFunction(() => window.requests.includes("api/summary"));
});

await finish(browser);
