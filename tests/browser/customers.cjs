// An operator looks after customers. `tests/suites/admin/dashboard_customers.rs` starts the node.

const assert = require("node:assert/strict");
const fs = require("node:fs/promises");
const { assertMenuFolds, assertTabReachesAll, audit, open, tabTo } = require("./checks.cjs");
const { banner, button, go, origin, scenario, shown, state, visit } = require("./visit.cjs");

/** @import { Browser, Page } from "playwright-core" */

/** It has only an API key. Its name would run as HTML, and has a slash for the API's paths. */
const HOSTILE = scenario.hostile.name;

/** Chromium logs the API's answer for a client without a record. */
const NO_RECORD = /status of 404 .*\/v1\/clients\/[^/]+$/;

/** @param {Page} page @param {string} name */
const card = (page, name) =>
  page.locator("section", { has: page.getByRole("heading", { name, exact: true }) });

/** @param {Page} page @param {string} name @param {string | RegExp} hasText */
const row = (page, name, hasText) => card(page, name).locator("tbody tr", { hasText }).first();

/** @param {Page} page */
const dialog = (page) => page.getByRole("dialog");

/** @param {Page} page @param {string} name */
const check = (page, name) => audit(page, name, scenario.screenshots);

/** Sends a request through the edge for each status. @param {string} key @param {number[]} statuses */
async function expectStatuses(key, statuses, path = "/orders") {
  for (const status of statuses) {
    const response = await fetch(`http://${scenario.edge}${path}`, {
      headers: { "x-api-key": key },
    });
    assert.equal(response.status, status, await response.text());
  }
}

/** @param {Page} page @param {string} verb @param {string} result */
async function confirm(page, verb, result) {
  await button(dialog(page), verb).click();
  await banner(page, "good", result);
}

/** @param {Page} page @param {string} name */
async function checkPage(page, name) {
  // Controls must not come and go while they are counted.
  await button(page, "Pause").click();
  await assertTabReachesAll(page, name);
  await button(page, "Resume").click();
  await check(page, name);
}

/** @param {Page} page @param {string} name */
async function download(page, name) {
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, name).click()]);
  const [head, ...rows] = (await fs.readFile(await file.path(), "utf8")).trim().split(/\r?\n/);
  const columns = head.split(",");
  const cells = (line) => Object.fromEntries(line.split(",").map((it, at) => [columns[at], it]));
  return { name: file.suggestedFilename(), rows: rows.map(cells) };
}

/** @param {Page} page */
async function findLimitedCustomer(page) {
  await expectStatuses(scenario.key, [200, 200, 429]);
  await expectStatuses(scenario.hostile.key, [200, 200, 429]);
  await page.goto(scenario.link);
  await go(page, "Clients");
  await row(page, "Limited now", "acme").getByText("2 of 2 per year").waitFor();
  await row(page, "All clients", "acme-labs").locator(state("active")).waitFor();
  await checkPage(page, "clients");
  await row(page, "Limited now", "acme").getByRole("link", { name: "acme" }).click();
  await page.getByRole("heading", { level: 1, name: "Client acme" }).waitFor();
  await card(page, "Account").locator(state("limited")).waitFor();
  await row(page, "Recent denials", "yearly").waitFor();
  await page.getByRole("img", { name: /Hits per day.* peak \d/ }).waitFor();
  await button(page, /^Rotate key/).waitFor();
  await row(page, "API keys", /env=ci.*Only from: 127\.0\.0\.0\/8/).waitFor();
  await checkPage(page, "client");
}

/** @param {Page} page */
async function upgradeLetsNextRequestPass(page) {
  await button(page, "Change tier").click();
  await dialog(page).getByLabel("Tier").selectOption("pro");
  await check(page, "tier-dialog");
  await confirm(page, "Change tier", "pro");
  await expectStatuses(scenario.key, [200]);
  await row(page, "Quotas", "yearly").getByText("3 of 1,000").waitFor();
  await card(page, "Account").locator(state("active")).waitFor();
  await row(page, "Audit trail", "tier=pro").waitFor();
}

/** @param {Page} page @returns {Promise<string>} The new secret. */
async function rotateKey(page) {
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await button(page, /^Rotate key/).click();
  await dialog(page).getByLabel("old secret").selectOption("Now");
  await check(page, "rotate-dialog");
  await confirm(page, "Rotate", "Rotated");
  await button(dialog(page), "Copy").click();
  await dialog(page).getByText("Copied").waitFor();
  const key = await page.evaluate(() => navigator.clipboard.readText());
  await check(page, "secret-dialog");
  await button(dialog(page), "Close").click();
  await page.getByText(key).waitFor({ state: "detached" });
  await expectStatuses(scenario.key, [401]);
  await expectStatuses(key, [200]);
  return key;
}

/** @param {Page} page */
async function downloadUsage(page) {
  for (const [text, file] of [
    ["Download usage", "usage-acme.csv"],
    ["Download by day", "usage-acme-by-day.csv"],
  ]) {
    const { name, rows } = await download(page, text);
    assert.equal(name, file);
    for (const { client, limit, tier, "label.account": account } of rows)
      assert.deepEqual([client, limit, tier, account], ["acme", "yearly", "pro", "cus_1042"]);
    // Midnight may divide the allowed requests between two rows.
    assert.equal(
      rows.reduce((sum, { used }) => sum + Number(used), 0),
      4,
    );
  }
  const plans = await download(page, "Download plans");
  assert.equal(plans.rows.findLast(({ key }) => !key)?.tier, "pro");
}

/** The node adds the credits, but its first response is lost. @param {Page} page @param {string} key */
async function repeatedTopUpAddsOnce(page, key) {
  await expectStatuses(key, [402], "/chat");
  await button(page, "Top up tokens").click();
  await dialog(page).getByLabel("Credits to add").fill("500");
  await page.evaluate(() => {
    const send = window.fetch;
    window.fetch = async (path, options) => {
      const response = await send(path, options);
      if (!path.endsWith("/credits")) return response;
      window.fetch = send;
      throw new TypeError("connection lost");
    };
  });
  await button(dialog(page), "Top up").click();
  await dialog(page).getByRole("alert").getByText("Connection lost").waitFor();
  await check(page, "top-up-dialog");
  await confirm(page, "Top up", "Already added 500");
  await expectStatuses(key, [200], "/chat");
  await row(page, "Quotas", "tokens").getByText("499", { exact: true }).waitFor();
}

/** @param {Page} page @param {string} key */
async function editKey(page, key) {
  await expectStatuses(key, [403], "/reports");
  await button(page, /^Edit key/).click();
  await dialog(page).getByLabel("Roles").fill("billing\nsupport");
  await dialog(page).getByLabel("Scopes").fill("reports:read");
  await dialog(page).getByLabel("Expires").selectOption("In 30 days");
  await check(page, "key-dialog");
  await confirm(page, "Save", "Updated");
  await row(page, "API keys", /billing, support.*reports:read.*in (29|30) d/).waitFor();
  await expectStatuses(key, [200], "/reports");
}

/** @param {Page} page */
async function editClient(page) {
  await button(page, "Edit client").click();
  await dialog(page).getByLabel("Own quotas").fill("yearly=5000");
  await dialog(page).getByLabel("Labels").fill("region=eu");
  await check(page, "client-dialog");
  await confirm(page, "Save", "Updated");
  await row(page, "Quotas", "5,000 per year").waitFor();
  await card(page, "Account").getByText("region=eu").waitFor();
  assert.equal(await card(page, "Account").getByText("cus_1042").count(), 0);
}

/** @param {Page} page */
async function suspendClientWithoutRecordByKeyboard(page) {
  const press = async (control, text = "") => {
    await tabTo(page, control);
    await page.keyboard.type(`${text}\n`);
  };
  await go(page, "Clients");
  await press(page.getByLabel("Name or label"), "ONERROR");
  await row(page, "All clients", "acme").waitFor({ state: "detached" });
  await press(card(page, "All clients").getByRole("link", { name: HOSTILE }));
  await shown(page, "has no record");
  await row(page, "Recent denials", "yearly").waitFor();
  await check(page, "client-without-record");
  await press(button(page, "Suspend client"));
  await check(page, "suspend-dialog");
  await press(button(dialog(page), "Suspend"));
  await card(page, "Account").locator(state("suspended")).waitFor();
  await expectStatuses(scenario.hostile.key, [403]);
  await row(page, "Recent denials", /suspended/i).waitFor();
  await press(button(page, "Activate client"));
  await press(button(dialog(page), "Activate"));
  await card(page, "Account").locator(state("limited")).waitFor();
  await expectStatuses(scenario.hostile.key, [429]);
  assert.equal((await download(page, "Download usage")).rows[0].client, HOSTILE);
}

/** @param {Page} page */
async function otherPagesLinkToClient(page) {
  for (const name of ["Counters", "Keys", "Live"]) {
    await go(page, name);
    await expectStatuses(scenario.hostile.key, [429]);
    await page.locator('a[href^="#/clients?"]', { hasText: HOSTILE }).first().click();
    await page.getByRole("heading", { level: 1, name: `Client ${HOSTILE}` }).waitFor();
    await row(page, "Audit trail", "suspended").waitFor();
    assert.equal(await page.locator("main img").count(), 0);
  }
}

/** @param {Page} page */
async function addAndDeleteClient(page) {
  await go(page, "Clients");
  await button(page, "Add a client").click();
  await dialog(page).getByLabel("Name").fill("acm");
  await check(page, "add-dialog");
  await confirm(page, "Add", "acm");
  // The denials of acme also contain this name.
  await shown(page, "No recent denials");
  await button(page, "Delete record").click();
  await confirm(page, "Delete record", "acm");
  await shown(page, "has no record");
}

/** @param {Page} page @param {string} key */
async function pagesNameWindowsAndRoutes(page, key) {
  await go(page, "Limits");
  await row(page, "All limits", /2 per year.*Europe\/Berlin · metered/).waitFor();
  await row(page, "All limits", "0 credits").waitFor();
  await go(page, "Configuration");
  await row(page, "Routes", /chat.*keys.*tokens/).waitFor();
  await go(page, "Explain");
  await page.getByLabel("URL").fill("http://shop/chat");
  await page.getByLabel("Headers").fill(`x-api-key: ${key}`);
  await button(page, "Explain request").click();
  await shown(page, "API key not allowed from this address");
  await page.getByLabel("Client IP").fill("127.0.0.1");
  await button(page, "Explain request").click();
  await row(page, "Limits", /500 credits.*Never/).waitFor();
}

/** An hour of traffic takes an hour, so the chart gets it directly. @param {Page} page */
async function chartCoversAnHour(page) {
  await go(page, "Overview");
  await page
    .getByRole("img", { name: /^Requests per second/ })
    .first()
    .waitFor();
  const labels = await page.evaluate(async () => {
    const { trafficChart } = await import("./chart.js");
    const steps = (count) => Array(120).fill(count);
    const traffic = {
      allowed: [1],
      denied: [0],
      allowed_per_30s: steps(900),
      denied_per_30s: steps(150),
    };
    return [...trafficChart(traffic, false).querySelectorAll("text")].map((it) => it.textContent);
  });
  assert.deepEqual(labels, ["0", "20", "40", "−1 h", "−45 min", "−30 min", "−15 min", "now"]);
}

/** @param {Browser} browser */
async function viewerIsOfferedNoChange(browser) {
  const { page, faults } = await open(browser, origin);
  await page.goto(scenario.viewerLink);
  const buttons = () => page.locator("main button:not(th button)").allTextContents();
  for (const name of ["Keys", "Clients"]) {
    await go(page, name);
    await shown(page, "acme");
    assert.deepEqual(await buttons(), ["Search"]);
  }
  await page.getByRole("link", { name: "acme", exact: true }).first().click();
  for (const name of ["Account", "Quotas", "Usage", "API keys"]) await card(page, name).waitFor();
  assert.deepEqual(await buttons(), [
    "Download usage as CSV",
    "Download by day as CSV",
    "Download plans as CSV",
  ]);
  assert.deepEqual(faults, []);
}

visit(async (page, browser) => {
  await findLimitedCustomer(page);
  await upgradeLetsNextRequestPass(page);
  const key = await rotateKey(page);
  await downloadUsage(page);
  await repeatedTopUpAddsOnce(page, key);
  await editKey(page, key);
  await editClient(page);
  await suspendClientWithoutRecordByKeyboard(page);
  await otherPagesLinkToClient(page);
  await addAndDeleteClient(page);
  await pagesNameWindowsAndRoutes(page, key);
  await chartCoversAnHour(page);
  await assertMenuFolds(page, scenario.screenshots);
  await row(page, "API keys", "acme")
    .getByText(/This minute|min ago/)
    .waitFor();
  await checkPage(page, "used-keys");
  await viewerIsOfferedNoChange(browser);
}, NO_RECORD);
