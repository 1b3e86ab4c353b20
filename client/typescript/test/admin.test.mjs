import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { TollgateAdmin } from "tollgate-client";
import { node, OUTAGE } from "./mock.mjs";

async function setup(t, replies) {
  const { url, calls } = await node(t, replies);
  return { calls, admin: new TollgateAdmin({ endpoints: url, token: "", onError: () => {} }) };
}

test("an upsert omits unset fields", async (t) => {
  const labels = { a_b: "1", cD: "2" };
  const { admin, calls } = await setup(t, {
    "a%2Fb": { after: { billing_day: null, labels, warnings: ["w"] } },
  });
  const record = await admin.upsertClient("a/b", { tier: undefined, billing_day: null, labels });
  assert.deepEqual(calls("a%2Fb"), [{ billing_day: null, labels }]);
  assert.deepEqual(record, { billing_day: null, labels, warnings: ["w"] });
});

test("a key is issued once, unprinted", async (t) => {
  const { admin, calls } = await setup(t, {
    keys: (count) => (count === 1 ? OUTAGE : { issued: { id: "k1" }, key: "secret-key" }),
  });
  const key = await admin.createKey("acme");
  assert.equal(key.secret, "secret-key");
  assert.doesNotMatch(inspect(key, { showHidden: true }) + JSON.stringify(key), /secret-key/);
  assert.ok(calls("keys")[0].idempotency_key);
  assert.deepEqual(calls("keys")[0], calls("keys")[1]);
});

test("lists follow all their pages", async (t) => {
  const usage = (_, req) =>
    req.url.endsWith("after=p2")
      ? { limits: [{ number: 1, number_64: 2 ** 40 }] }
      : { limits: [{ number: 5 }], next: "p2" };
  const { admin } = await setup(t, { usage });
  assert.deepEqual(
    (await admin.usage("acme")).map((row) => row.number),
    [5, 2 ** 40],
  );
  await assert.rejects(admin.listKeys(undefined), TypeError);
});
