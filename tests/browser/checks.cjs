// What must hold on every page: accessibility, reflow, the keyboard, and a quiet console.

const assert = require("node:assert/strict");
const path = require("node:path");
const axe = require("axe-core");

const DESKTOP = { width: 1280, height: 900 };
/** A window of 1280 × 1024 at 400 % zoom, as WCAG 1.4.10 defines it. */
const ZOOMED = { width: 320, height: 256 };
/** The narrowest window in which a table's rows are not yet cards. */
const TABLET = { width: 960, height: 900 };
const PHONE = { width: 390, height: 844 };

const CONTROLS = "a[href], button, input, select, textarea";

/** A page in a profile of its own, and the list of all that it did wrong. */
async function open(browser, origin) {
  const page = await (await browser.newContext({ viewport: DESKTOP })).newPage();
  page.setDefaultTimeout(30_000);
  const faults = [];
  // Chromium reports violations of the Content Security Policy on the console, too.
  page.on(
    "console",
    (message) =>
      ["error", "warning"].includes(message.type()) &&
      faults.push(`${message.text()} at ${message.location().url}`),
  );
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on(
    "request",
    (request) =>
      new URL(request.url()).origin !== origin && faults.push(`requested ${request.url()}`),
  );
  await page.addInitScript(() =>
    addEventListener("securitypolicyviolation", (event) => console.error(event.violatedDirective)),
  );
  return { page, faults };
}

async function assertAccessible(page, what) {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  const options = { resultTypes: ["violations"], rules: { "target-size": { enabled: true } } };
  const { violations } = await page.evaluate(
    (options) => window.axe.run(options).then(({ violations }) => ({ violations })),
    options,
  );
  const found = violations.map(
    ({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`,
  );
  assert.deepEqual(found, [], what);
}

async function assertNoSidewaysScroll(page, what) {
  const overflow = await page.evaluate(
    () => document.documentElement.scrollWidth - document.documentElement.clientWidth,
  );
  assert.equal(overflow, 0, `${what} scrolls sideways`);
}

/** Tab reaches every control that is shown, and each shows that it has the focus. */
async function assertTabReachesAll(page, what) {
  const count = await page.evaluate((selector) => {
    const all = [...document.querySelectorAll(selector)].filter((control) =>
      control.checkVisibility(),
    );
    window.unreached = new Set(all);
    window.onkeyup = () =>
      getComputedStyle(document.activeElement).outlineStyle !== "none" &&
      window.unreached.delete(document.activeElement);
    document.getElementById("skip").focus();
    window.unreached.delete(document.activeElement);
    return all.length;
  }, CONTROLS);
  for (let step = 1; step < count; step++) await page.keyboard.press("Tab");
  assert.deepEqual(
    await page.evaluate(() => [...window.unreached].map((control) => control.outerHTML)),
    [],
    what,
  );
}

/** Checks what is shown in both themes and at four sizes, and saves pictures if there is a folder. */
async function audit(page, name, folder) {
  const save = (variant) =>
    folder &&
    page.screenshot({
      path: path.join(folder, `${name}-${variant}.png`),
      fullPage: true,
      caret: "initial",
    });
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    await assertAccessible(page, `${name}, ${colorScheme}`);
    await save(colorScheme);
  }
  await assertNoSidewaysScroll(page, name);
  for (const [variant, size] of Object.entries({ tablet: TABLET, phone: PHONE, zoomed: ZOOMED })) {
    await page.setViewportSize(size);
    await assertNoSidewaysScroll(page, `${name}, ${variant}`);
    await save(variant);
  }
  await assertAccessible(page, `${name}, zoomed`);
  await page.setViewportSize(DESKTOP);
}

/** Presses Tab until `control` has the focus. */
async function tabTo(page, control) {
  await control.waitFor();
  for (let step = 0; step < 200; step++) {
    if (await control.evaluate((element) => element === document.activeElement)) return;
    await page.keyboard.press("Tab");
  }
  assert.fail(`Tab does not reach ${control}`);
}

/** On a phone the navigation is folded, and the keyboard opens, uses and closes it. */
async function assertMenuFolds(page, folder) {
  const menu = page.getByRole("button", { name: "Menu" });
  const links = page.getByRole("navigation").getByRole("link");
  assert.equal(await menu.count(), 0);
  const count = await links.count();
  await page.setViewportSize(PHONE);
  assert.equal(await links.count(), 0);
  assert.ok((await page.locator("header").boundingBox()).height < PHONE.height / 10);
  await menu.press("Enter");
  assert.equal(await links.count(), count);
  await assertAccessible(page, "menu");
  await assertNoSidewaysScroll(page, "menu");
  if (folder) await page.screenshot({ path: path.join(folder, "menu-phone.png") });
  await page.keyboard.press("Tab");
  await page.keyboard.press("Escape");
  assert.equal(await links.count(), 0);
  await page.keyboard.press("Enter");
  await tabTo(page, page.getByRole("group", { name: "Customers" }).getByText("Keys"));
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { level: 1, name: "Keys" }).waitFor();
  assert.equal(await links.count(), 0);
  await page.setViewportSize(DESKTOP);
}

module.exports = { assertAccessible, assertMenuFolds, assertTabReachesAll, audit, open, tabTo };
