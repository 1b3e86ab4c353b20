// What the scenarios share: their description, a browser, and ways to find things on a page.

const assert = require("node:assert/strict");
const { chromium } = require("playwright-core");
const { open } = require("./checks.cjs");

/** `tests/suites/admin/dashboard*.rs` start the nodes, and describe them here. */
const scenario = JSON.parse(process.env.TOLLGATE_SCENARIO);
const origin = new URL(scenario.link).origin;

const ARGUMENTS = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

/** @import { Browser, Locator, Page } from "playwright-core" */

/** @param {Page | Locator} scope @param {string | RegExp} name */
const button = (scope, name) => scope.getByRole("button", { name });

/** @param {Page} page @param {string | RegExp} text */
const shown = (page, text) =>
  page.locator("main").getByText(text).filter({ visible: true }).first().waitFor();

/** @param {Page} page @param {string} tone @param {string} [hasText] */
const banner = (page, tone, hasText) =>
  page.locator(`:is(#notice, #page) .banner.${tone}`, { hasText }).waitFor();

/** The selector of a badge. @param {string} name */
const state = (name) => `[data-state="${name}"]`;

/** @param {Page} page @param {string} name */
async function go(page, name) {
  await page.getByRole("navigation").getByRole("link", { name }).click();
  await page.getByRole("heading", { level: 1, name }).waitFor();
}

/**
 * Runs a scenario. It fails if a step does, or if the console has an unexpected message.
 * @param {(page: Page, browser: Browser) => Promise<void>} steps
 * @param {RegExp} [expectedFault]
 */
async function visit(steps, expectedFault) {
  const browser = await chromium.launch({ executablePath: scenario.chromium, args: ARGUMENTS });
  const { page, faults } = await open(browser, origin);
  try {
    await steps(page, browser);
    assert.deepEqual(
      faults.filter((fault) => !expectedFault?.test(fault)),
      [],
    );
  } catch (error) {
    console.error(error, faults, await page.locator("body").innerText());
    process.exitCode = 1;
  }
  await browser.close();
}

module.exports = { banner, button, go, origin, scenario, shown, state, visit };
