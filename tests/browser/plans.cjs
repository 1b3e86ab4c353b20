// A client's page shows its whole plan. `tests/suites/admin/dashboard_customers.rs` starts the node.

const assert = require("node:assert/strict");
const { audit } = require("./checks.cjs");
const { button, go, scenario, shown, visit } = require("./visit.cjs");

/** @param {string} path */
async function statusOf(path) {
  const headers = { "x-api-key": scenario.key };
  return (await fetch(`http://${scenario.edge}${path}`, { headers })).status;
}

visit(async (page) => {
  await page.goto(scenario.link);
  await go(page, "Clients");
  await page.getByRole("link", { name: "acme", exact: true }).first().click();
  await button(page, "Top up tokens").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Credits to add").fill("500");
  await dialog.getByLabel("Expires").fill("2099-06-15");
  await button(dialog, "Top up").click();
  await shown(page, /^2099-06-1[45]$/);
  for (const model of ["small", "large", "huge"]) {
    assert.equal(await statusOf(`/chat?model=${model}`), 200);
  }
  await page.locator('tbody tr:has-text("2099-06")').getByText("499").waitFor();
  // The credits pay, so the used-up quota limits nothing.
  await page.locator('[data-key="account"] [data-state="active"]').waitFor();
  assert.deepEqual([await statusOf("/login"), await statusOf("/login")], [200, 429]);
  const texts = ["Then tokens", "Includes 40 rolled over", "Notifies at 50% used, 1 left"];
  for (const text of [...texts, "query:model=(other)", "Requests wait up to 2 s", "Banned"]) {
    await shown(page, text);
  }
  await audit(page, "client-plan", scenario.screenshots);
});
