import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { RejectedError, Tollgate } from "tollgate-client";
import {
  ALLOWED,
  client,
  DENIED,
  fail,
  FROZEN,
  HELD,
  node,
  OUTAGE,
  setup,
  until,
} from "./mock.mjs";

const API = { route: "api", headers: { "x-api-key": "secret-key" } };

for (const [name, authorize] of Object.entries({
  "an HTML page": "<html>",
  "an empty body": "",
  "an empty object": {},
  "an unknown verdict": { ...ALLOWED, verdict: "maybe" },
  "a missing identity": { ...ALLOWED, identity: null },
  "a broken hold": { ...ALLOWED, hold: {} },
  "a redirect": [307, ALLOWED, { location: "/elsewhere" }],
  "a huge body": { ...ALLOWED, padding: "x".repeat(1 << 20) },
  "a stalled body": (_count, _req, res) => FROZEN(res.write("{")),
})) {
  test(`${name} is unavailable`, async (t) => {
    const { tollgate, first } = await setup(
      t,
      { authorize, elsewhere: ALLOWED },
      { timeoutMs: 250 },
    );
    const { outcome, response } = await tollgate.authorize(API);
    assert.deepEqual([outcome, response.status], ["unavailable", 503]);
    assert.deepEqual((await first("abandon")).sequences, [1]);
  });
}

test("a frozen node is left behind", async (t) => {
  const frozen = await node(t, { authorize: FROZEN });
  const live = await node(t, { authorize: ALLOWED });
  const { tollgate } = client(t, { endpoints: [frozen.url, live.url], timeoutMs: 4000 });
  assert.equal((await tollgate.authorize(API)).identity.key_id, "k1");
  await tollgate.authorize(API);
  await tollgate.flush();
  const { session } = (await frozen.first("authorize")).attempt;
  assert.deepEqual(
    live.calls("authorize").map((call) => call.attempt),
    [
      { session, sequence: 1, oldest: 1, is_retry: true },
      { session, sequence: 2, oldest: 2, is_retry: false },
    ],
  );
  assert.deepEqual(live.calls("abandon"), []);
});

test("refused connections end the call early", async (t) => {
  const fetch = t.mock.fn(() =>
    Promise.reject(new Error("secret-key", { cause: { code: "ECONNREFUSED" } })),
  );
  const { tollgate } = client(t, { fetch, endpoints: "http://a.invalid, http://b.invalid" });
  const { cause } = await tollgate.authorize(API);
  assert.ok(await tollgate.flush(0));
  assert.deepEqual([cause.code, fetch.mock.callCount()], ["unreachable", 4]);
  assert.doesNotMatch(inspect(cause), /secret-/);
});

test("a rejected call is not retried", async (t) => {
  const authorize = [401, { error: "unauthenticated", message: "secret-token" }];
  const { tollgate, calls } = await setup(t, { authorize });
  await assert.rejects(
    tollgate.authorize(API),
    (error) => error instanceof RejectedError && !inspect(error).includes("secret-"),
  );
  assert.equal(calls("authorize").length, 1);
  assert.ok(await tollgate.flush(0));
});

test("oldest waits for the abandon", async (t) => {
  const doubt = { ...DENIED, verdict: "unavailable", retryable: true, in_doubt: true };
  const replies = { authorize: (count) => (count === 1 ? doubt : DENIED), abandon: OUTAGE };
  const { tollgate, calls } = await setup(t, replies);
  assert.equal((await tollgate.authorize(API)).outcome, "denied");
  await tollgate.authorize(API);
  replies.abandon = {};
  await tollgate.flush();
  await tollgate.authorize(API);
  assert.deepEqual(
    calls("authorize").map((call) => call.attempt.oldest),
    [1, 1, 1, 3],
  );
});

test("a cancelled call is abandoned", async (t) => {
  const controller = new AbortController();
  const { tollgate, first } = await setup(t, { authorize: () => FROZEN(controller.abort()) });
  await assert.rejects(tollgate.authorize({ ...API, signal: controller.signal }), {
    name: "AbortError",
  });
  assert.deepEqual((await first("abandon")).sequences, [1]);
});

test("leaving a queue never starts work", async (t) => {
  const controller = new AbortController();
  const { tollgate, first } = await setup(t, { authorize: { ...HELD, delay_seconds: 600 } });
  const renewal = t.mock.method(globalThis, "setInterval");
  const result = tollgate.authorize({ ...API, signal: controller.signal }, fail);
  await until(() => renewal.mock.callCount());
  controller.abort();
  await assert.rejects(result, { name: "AbortError" });
  assert.equal((await first("settle")).end, "not_started");
});

test("invalid usage still settles once", async (t) => {
  const { tollgate, calls, errors } = await setup(t, { authorize: HELD });
  const usage = { input: 1.5, output: -1, cache_read: 1 };
  await assert.rejects(
    tollgate.authorize(API, ({ report }) => fail(report({ usage }))),
    RangeError,
  );
  assert.deepEqual(calls("settle"), [
    { ticket: "secret-ticket", end: "failed", usage: { input: 2, cache_read: 1 } },
  ]);
  assert.deepEqual(errors, ["invalid_usage"]);
});

test("settlements repeat despite a broken logger", async (t) => {
  t.mock.method(console, "warn", () => {});
  const settle = (count) => (count < 3 ? [401, { error: "unauthenticated", message: "" }] : {});
  const { tollgate, calls } = await setup(t, { authorize: HELD, settle }, { onError: fail });
  assert.equal((await tollgate.authorize(API, () => 7)).value, 7);
  await until(() => calls("settle").length === 3);
  assert.ok(await tollgate.flush());
});

test("holds are renewed in batches", async (t) => {
  const authorize = (count) => ({ ...HELD, hold: { ...HELD.hold, id: `h${count}` } });
  const { tollgate, calls, errors } = await setup(t, { authorize, renew: { lost: ["h2"] } });
  t.mock.timers.enable({ apis: ["setInterval"] });
  await tollgate.authorize(API, () => {});
  for (let count = 0; count < 65; count++) await tollgate.admit(API);
  t.mock.timers.tick(5000);
  await until(() => calls("renew").length === 2 && errors.length);
  assert.deepEqual(
    calls("renew")
      .map((call) => call.holds.length)
      .sort(),
    [1, 64],
  );
  assert.deepEqual(errors, ["hold_lost"]);
});

test("inspection shows no secret", async (t) => {
  const { tollgate } = await setup(t, { authorize: HELD });
  const result = await tollgate.authorize(API, (admission) => admission);
  assert.doesNotMatch(inspect([tollgate, result], { showHidden: true, depth: 9 }), /secret-/);
});

test("invalid options fail at construction", () => {
  for (const options of [
    { endpoints: [] },
    { endpoints: "a:1" },
    { endpoints: "http://a:secret@b.invalid" },
    { token: "secret\nx" },
    { timeoutMs: NaN },
  ]) {
    assert.throws(
      () => new Tollgate(options),
      (error) => error instanceof TypeError && !error.message.includes("secret"),
    );
  }
});

test("closing settles running requests", async (t) => {
  const { tollgate, first } = await setup(t, { authorize: HELD });
  (await tollgate.admit(API)).report({ usage: { input: 3, model: "m".repeat(1 << 20) } });
  await tollgate.close(20);
  const { end, usage } = await first("settle");
  assert.deepEqual([end, usage.input], ["cancelled", 3]);
});
