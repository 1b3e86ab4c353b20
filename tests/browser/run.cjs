// An operator's visit to the dashboard. `tests/suites/admin/dashboard.rs` starts the nodes, and describes
// them in TOLLGATE_SCENARIO. Times are printed and never asserted, since the machine may be busy.

const assert = require("node:assert/strict");
const fs = require("node:fs");
const { assertAccessible, assertTabReachesAll, audit, open, tabTo } = require("./checks.cjs");
const { banner, button, go, origin, scenario, shown, state, visit } = require("./visit.cjs");

/** A client's name that would run if it became HTML. */
const HOSTILE = `<img src=x onerror="window.injected=1"><script>window.injected=1</script>`;
const LONG = "long".repeat(50);

/** Each page, and a value or label that shows that it has its data. */
const PAGES = {
  Overview: "api.user",
  Clients: "mallory",
  Limits: "api.user",
  Counters: "onerror",
  Live: "onerror",
  Explain: "URL",
  Cluster: "Raft groups",
  Upstreams: "127.0.0.1:",
  Rollouts: "orders-2",
  Keys: /^ops$/,
  Configuration: "admin_socket",
};

async function throughEnvoy(user) {
  return (await fetch(`http://${scenario.envoy}/`, { headers: { "x-user": user } })).status;
}

async function spend(user, statuses) {
  for (const status of statuses) assert.equal(await throughEnvoy(user), status, user);
}

/** The status that each node gives this user. */
function atEachNode(user) {
  const body = JSON.stringify({
    domain: "api",
    descriptors: [{ entries: [{ key: "user", value: user }] }],
  });
  return Promise.all(
    scenario.nodes.map(
      async (node) => (await fetch(`http://${node}/json`, { method: "POST", body })).status,
    ),
  );
}

/** Milliseconds from the start of `cause` until an element with all of these texts is in the page. */
async function timeUntil(page, selector, texts, cause) {
  const start = performance.now();
  await cause();
  const hasTexts = ([selector, texts]) =>
    [...document.querySelectorAll(selector)].some((one) =>
      texts.every((text) => one.textContent.includes(text)),
    );
  while (!(await page.evaluate(hasTexts, [selector, texts]))) {
    assert.ok(performance.now() - start < 30_000, `no ${selector} with ${texts}`);
    await page.evaluate(() => new Promise(requestAnimationFrame));
  }
  return Math.round(performance.now() - start);
}

async function viewerSeesDenials(page) {
  await page.goto(scenario.link);
  await shown(page, /3 of 3 .* 1 of 1 /);
  assert.ok(!page.url().includes("link="), "the link stays in the address bar");
  for (const [name, users, row, mark] of [
    ["Live", [HOSTILE, "ann", "bob"], `tr:has(${state("deny")})`, ""],
    ["Counters", [LONG, "cy", "dee"], "tbody tr", "3 of 31"],
  ]) {
    await go(page, name);
    const times = [];
    for (const user of users) {
      await spend(user, [200, 200, 200]);
      times.push(await timeUntil(page, row, [`user=${user}`, mark], () => spend(user, [429])));
    }
    console.log(`a denial is on the page ${name} after ${times.join(", ")} ms`);
  }
  await shown(page, "--role operator");
  assert.equal(await button(page, /^Reset /).count(), 0);
}

async function linkOpensOnce(browser) {
  const { page } = await open(browser, origin);
  await page.goto(scenario.link);
  await banner(page, "bad", "tollgate dashboard");
  await audit(page, "sign-in", scenario.screenshots);
  await page.context().close();
}

async function signInByKeyboard(page) {
  await tabTo(page, button(page, "Sign out"));
  await page.keyboard.press("Enter");
  await tabTo(page, page.getByLabel("Token", { exact: true }));
  await page.keyboard.type(`${scenario.token}\n`);
  await page.locator("#who", { hasText: /\bops\b.*\badmin$/ }).waitFor();
}

async function resetFreesClientEverywhere(page) {
  await go(page, "Counters");
  assert.deepEqual(await atEachNode("ann"), [429, 429, 429]);
  await button(page, "Reset api user=ann").click();
  await audit(page, "dialog", scenario.screenshots);
  await button(page.getByRole("dialog"), "Reset").click();
  await banner(page, "good", "user=ann");
  await button(page, "Reset api user=ann").waitFor({ state: "detached" });
  assert.deepEqual(await atEachNode("ann"), [200, 200, 200]);
}

async function steerRollout(page, verb, phase) {
  await button(page, `${verb} rollout orders-2`).click();
  await button(page.getByRole("dialog"), verb).click();
  await page.getByRole("heading", { name: "orders-2" }).locator(state(phase)).waitFor();
}

/** Resets a counter, resumes a rollout, creates a key and explains a request, without a pointer. */
async function workByKeyboard(page) {
  const press = async (control, text = "") => {
    await tabTo(page, control);
    await page.keyboard.type(`${text}\n`);
  };
  const visit = (name) => press(page.getByRole("navigation").getByRole("link", { name }));
  await visit("Counters");
  await press(button(page, "Reset api user=bob"));
  await page.keyboard.press("Escape");
  await page.keyboard.press("Enter");
  await press(button(page.getByRole("dialog"), "Reset"));
  await banner(page, "good", "user=bob");
  await visit("Rollouts");
  await press(button(page, "Resume rollout"));
  await press(page.getByLabel("Reason"), "by keyboard");
  await shown(page, "by keyboard");
  await visit("Keys");
  await press(button(page, "Create an API key"));
  await press(page.getByLabel("Client", { exact: true }), HOSTILE);
  const key = await page.getByRole("dialog").locator("pre").textContent();
  await page.keyboard.press("Escape");
  await page.getByText(key).waitFor({ state: "detached" });
  await visit("Explain");
  await tabTo(page, page.getByLabel("Headers"));
  await page.keyboard.type(`x-api-key: ${key}`);
  await press(page.getByLabel("URL"), "http://shop/account");
  await banner(page, "good");
  await shown(page, "onerror");
  await audit(page, "explained-request", scenario.screenshots);
}

async function explainKeepsIdentity(page) {
  const created = await page.evaluate(async () => {
    const { call } = await import("./api.js");
    return call("POST", "keys", { client: "echo", user: "eve", limits: { plan: "1/m" } });
  });
  const headers = { "x-api-key": created.key };
  for (const status of [200, 429])
    assert.equal((await fetch(`http://${scenario.edge}/account`, { headers })).status, status);
  await go(page, "Live");
  const denied = page
    .getByRole("row")
    .filter({ hasText: "eve" })
    .filter({ has: page.locator(state("deny")) });
  await denied.getByRole("link", { name: /^Explain / }).click();
  await banner(page, "bad", "429");
  await shown(page, "--as-user eve --as-client echo");
  assert.equal(await page.getByLabel("Client IP").inputValue(), "127.0.0.1");
  await assertAccessible(page, "a request with its identity");
}

async function blockLimitedClient(page) {
  const created = await page.evaluate(async () => {
    const { call } = await import("./api.js");
    return call("POST", "keys", { client: "mallory", limits: { plan: "1/m" } });
  });
  const headers = { "x-api-key": created.key };
  const status = async () => (await fetch(`http://${scenario.edge}/account`, { headers })).status;
  assert.deepEqual([await status(), await status()], [200, 429]);
  await go(page, "Counters");
  await button(page, "Block mallory").first().click();
  await page.getByRole("dialog").getByLabel("Reason").fill(HOSTILE);
  await audit(page, "block-dialog", scenario.screenshots);
  await button(page.getByRole("dialog"), "Block").click();
  await banner(page, "good", "client mallory");
  while ((await status()) !== 403);
  await go(page, "Blocks");
  await shown(page, "onerror");
  await audit(page, "blocks", scenario.screenshots);
  await button(page, "Delete client mallory").click();
  await button(page.getByRole("dialog"), "Delete").click();
  await shown(page, "Nobody is blocked");
}

async function auditEveryPage(page) {
  for (const path of Array(5).fill(["/orders", "/flaky", "/account"]).flat())
    await fetch(`http://${scenario.edge}${path}`);
  const check = async (name, text) => {
    // The pages show the last minute, and a busy machine takes longer for all of them.
    await spend(HOSTILE, [429]);
    await shown(page, text);
    // Controls must not come and go while they are counted.
    await button(page, /^Pause$/).click();
    await assertTabReachesAll(page, name);
    await button(page, /^Resume$/).click();
    await audit(page, name, scenario.screenshots);
  };
  for (const [name, text] of Object.entries(PAGES)) {
    await go(page, name);
    await check(name.toLowerCase(), text);
  }
  await go(page, "Live");
  await page.getByLabel("Client, IP").fill("<img");
  await button(page, "Filter").click();
  await page
    .getByRole("link", { name: /^Explain api user=<img/ })
    .first()
    .click();
  await banner(page, "bad");
  await page.getByRole("link", { name: "api.user" }).click();
  await check("limit", "onerror");
  assert.deepEqual(
    await page.evaluate(() => [
      window.injected,
      document.querySelectorAll("main img, main script").length,
    ]),
    [undefined, 0],
  );
}

async function everyDenialReasonHasLabel(page) {
  const reference = fs.readFileSync(`${__dirname}/../../docs/reference/errors.md`, "utf8");
  const section = reference.split(/^## /m).find((text) => text.startsWith("Denial reasons"));
  const codes = [...section.matchAll(/^\| `(?!reason`)(\w+)`/gm)].map(([, code]) => code);
  assert.ok(codes.includes("nothing_shown"));
  const labels = await page.evaluate(async () => (await import("./labels.js")).REASONS);
  const missing = codes.filter((code) => !labels[code]);
  assert.deepEqual(missing, [], "add these reasons to the dashboard's labels.js");
}

async function themeIsKept(page) {
  await button(page, "Dark theme").click();
  await page.reload();
  await shown(page, "3 of 3 nodes");
  assert.equal(
    await page.evaluate(() => getComputedStyle(document.documentElement).colorScheme),
    "dark",
  );
  await button(page, "Light theme").click();
}

async function pausedPageNamesKilledNode(page) {
  await go(page, "Cluster");
  await shown(page, "Raft groups");
  await button(page, /^Pause$/).click();
  await shown(page, "Updates are paused");
  const figures = await page.locator("#page").textContent();
  const { name, pid } = scenario.victim;
  const time = await timeUntil(page, "#health", ["2 of 3 nodes", `Node ${name} `], () =>
    process.kill(pid, "SIGKILL"),
  );
  console.log(`a killed node is named after ${time} ms`);
  assert.equal(await page.locator("#page").textContent(), figures, "the paused page has changed");
  await audit(page, "paused", scenario.screenshots);
  await button(page, /^Resume$/).click();
  await page.locator(state("unreachable")).first().waitFor();
  await audit(page, "degraded", scenario.screenshots);
  await go(page, "Overview");
  await shown(page, "Top clients");
  await assertAccessible(page, "the overview without a node");
}

/** `tests/suites/holds/seen.rs` checks that nodes send such rows. */
async function countersShowHoldsAndDebt(page) {
  const row = { hits: 0, held: 2, leased: 0, remaining: 0 };
  const counters = [
    { ...row, key: "a", label: "a", limit: { path: "a", algorithm: "concurrent", burst: 2 } },
    { ...row, key: "b", label: "b", debt: 7, limit: { burst: 2 ** 32 - 1, burst_64: 9e9 } },
  ];
  await page.route(/v1\/counters\?/, (route) => route.fulfill({ json: { counters } }));
  await go(page, "Counters");
  await page.getByLabel("Counter contains").fill("held");
  await page.keyboard.press("Enter");
  await shown(page, "2 of 2 in flight");
  await shown(page, "of 9,000,000,000 (2 held, 7 in debt)");
  await button(page, "Release a").waitFor();
  await page.unrouteAll();
}

visit(async (page, browser) => {
  await viewerSeesDenials(page);
  await linkOpensOnce(browser);
  await signInByKeyboard(page);
  await resetFreesClientEverywhere(page);
  await go(page, "Rollouts");
  await steerRollout(page, "Pause", "paused");
  await workByKeyboard(page);
  await explainKeepsIdentity(page);
  await blockLimitedClient(page);
  await auditEveryPage(page);
  await go(page, "Rollouts");
  await steerRollout(page, "Abort", "rolled_back");
  await everyDenialReasonHasLabel(page);
  await countersShowHoldsAndDebt(page);
  await themeIsKept(page);
  await pausedPageNamesKilledNode(page);
});
