// Headless Chromium, with checks that apply to every page, and a runner for steps.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createRequire } from "node:module";

// `require` finds the package through NODE_PATH, and `import` does not.
const { chromium } = createRequire(import.meta.url)("playwright-core");

const PATIENCE_MS = 90_000;
const FLAGS = [
  "--disable-gpu",
  "--disable-quic",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

/** Console errors, exceptions and improper requests of all tabs. */
const violations = [];
let passed = 0;

export function launch() {
  const path = execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
  return chromium.launch({ executablePath: path, args: FLAGS });
}

/**
 * Opens a tab. A failed request is a violation unless its message matches `page.expectedFailure`.
 */
export async function open(browser, address, expectedFailure = null) {
  const page = await browser.newPage({ viewport: { width: 1360, height: 900 } });
  page.expectedFailure = expectedFailure;
  page.setDefaultTimeout(PATIENCE_MS);
  page.on("pageerror", (error) => violations.push(`exception: ${error.stack}`));
  page.on("console", (message) => {
    const text = message.text();
    // Most jobs write to /dev/null, which has no output to show.
    const hasNoOutput = text.includes("400") && message.location().url.includes("api/job-output");
    const isExpected =
      text.startsWith("Failed to load") && (hasNoOutput || page.expectedFailure?.test(text));
    if (!isExpected) violations.push(`console: ${text} (${message.location().url})`);
  });
  page.on("request", (request) => {
    const [url] = request.url().split("#");
    // Every JWT begins with `eyJ`.
    const isProper = url.startsWith(new URL("/dashboard", address).href) && !url.includes("eyJ");
    if (!isProper) violations.push(`request: ${url}`);
  });
  await page.goto(address);
  return page;
}

/** Changes the fragment, as a link would. */
export function visit(page, fragment) {
  return page.evaluate((hash) => void (location.hash = hash), fragment);
}

/** Retries `check` until it does not throw. */
export async function eventually(check) {
  const deadline = Date.now() + PATIENCE_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

/** Waits until the texts of the elements equal an array, or their lines match a pattern. */
export function shows(page, selector, expected) {
  return eventually(async () => {
    const texts = await page.locator(selector).allTextContents();
    if (expected instanceof RegExp) assert.match(texts.join("\n"), expected);
    else assert.deepEqual(texts, expected);
  });
}

/** The selector of a card. */
export function card(title) {
  return `section[aria-label="${title}"]`;
}

/** The selector of a table's column, counted from 1. */
export function column(title, number) {
  return `${card(title)} tbody td:nth-child(${number})`;
}

/** Runs one step. Steps build on each other, so a failure ends the process. */
export async function step(name, body) {
  const began = Date.now();
  try {
    await body();
    assert.deepEqual(violations, []);
  } catch (error) {
    console.error(`FAILED ${name}\n`, error, violations);
    console.log(`${passed} passed, 1 failed, 0 skipped`);
    process.exit(1);
  }
  passed += 1;
  console.log(`ok ${name} (${Date.now() - began} ms)`);
}

export async function finish(browser) {
  await browser.close();
  console.log(`${passed} passed, 0 failed, 0 skipped`);
}
