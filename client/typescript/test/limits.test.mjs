import assert from "node:assert/strict";
import { test } from "node:test";
import { fail, OUTAGE, setup } from "./mock.mjs";

const DAILY = { name: "daily", values: { user: "ann" } };
const CHECKED = { verdict: "allowed", statuses: [{ remaining: 1, remaining_64: 2 ** 40 }] };
const RESERVED = { decision: CHECKED, reservation: "r1" };

test("retries share one idempotency key", async (t) => {
  const { tollgate, calls } = await setup(t, {
    check: (count) => (count === 1 ? [429, {}] : CHECKED),
  });
  assert.equal((await tollgate.check(DAILY)).statuses[0].remaining, 2 ** 40);
  await tollgate.check([DAILY, DAILY]);
  const [first, retry, other] = calls("check");
  assert.deepEqual(first, retry);
  assert.notEqual(first.idempotency_key, other.idempotency_key);
  assert.deepEqual(first.subject, { limits: [DAILY] });
  assert.deepEqual(other.subject, { limits: [DAILY, DAILY] });
});

test("an outage can fail open", async (t) => {
  const { tollgate } = await setup(t, { check: OUTAGE, reserve: OUTAGE }, { timeoutMs: 50 });
  assert.equal((await tollgate.check(DAILY)).allowed, false);
  const { outcome, allowed, value } = await tollgate.reserve(DAILY, { failOpen: true }, () => 7);
  assert.deepEqual([outcome, allowed, value], ["unavailable", true, 7]);
});

test("denials and mistakes never fail open", async (t) => {
  const { tollgate } = await setup(t, {
    reserve: [429, { decision: { ...CHECKED, verdict: "denied" } }, { "retry-after": "3" }],
    check: [404, { error: "unknown_limit", message: "" }],
  });
  const { outcome, response } = await tollgate.reserve(DAILY, { failOpen: true }, fail);
  assert.deepEqual([outcome, response.headers["retry-after"]], ["denied", "3"]);
  await assert.rejects(tollgate.check(DAILY, { failOpen: true }), { code: "unknown_limit" });
  await assert.rejects(tollgate.check(DAILY, { hits: NaN }), TypeError);
});

test("every exit ends the reservation", async (t) => {
  const { tollgate, calls } = await setup(t, { reserve: RESERVED });
  const reserve = (work) => tollgate.reserve(DAILY, { hits: 9 }, work);
  await reserve(() => {});
  await reserve(({ setCost }) => setCost(0));
  await assert.rejects(
    reserve(({ setCost }) => fail(setCost(4))),
    RangeError,
  );
  await assert.rejects(reserve(fail), RangeError);
  assert.deepEqual(
    calls("commit").map((call) => call.hits),
    [9, 0, 4],
  );
  assert.equal(calls("cancel").length, 1);
});

test("a running reservation is extended", async (t) => {
  const { tollgate, first } = await setup(t, { reserve: RESERVED });
  t.mock.timers.enable({ apis: ["setInterval"] });
  const { value } = await tollgate.reserve(DAILY, {}, () => {
    t.mock.timers.tick(5000);
    return first("extend");
  });
  assert.deepEqual(value, { reservation: "r1" });
});

test("a body over 1 MiB is refused locally", async (t) => {
  const fetch = t.mock.fn(fail);
  const { tollgate } = await setup(t, {}, { fetch });
  const values = { user: "€".repeat(350_000) };
  const refusal = { name: "RejectedError", code: "too_large" };
  await assert.rejects(tollgate.check({ ...DAILY, values }, { failOpen: true }), refusal);
  await assert.rejects(tollgate.reserve({ ...DAILY, values }, { failOpen: true }, fail), refusal);
  await assert.rejects(tollgate.authorize({ values }), refusal);
  assert.equal(fetch.mock.callCount(), 0);
});

test("half a surrogate pair is replaced", async (t) => {
  const { tollgate, first } = await setup(t, { check: CHECKED });
  await tollgate.check({ ...DAILY, values: { user: "\ud800 \\ud800 \u{10000}" } });
  assert.equal((await first("check")).subject.limits[0].values.user, "\ufffd \\ud800 \u{10000}");
});

test("a doubtful check is abandoned unless its caller proceeds", async (t) => {
  const replies = [OUTAGE, CHECKED, OUTAGE, [429, { ...CHECKED, verdict: "denied" }]];
  const check = () => replies.shift() ?? OUTAGE;
  const { tollgate, calls } = await setup(t, { check }, { timeoutMs: 500 });
  for (const failOpen of [false, true, true, false]) await tollgate.check(DAILY, { failOpen });
  await tollgate.flush();
  assert.deepEqual(new Set(calls("abandon").flatMap((call) => call.sequences)), new Set([2, 4]));
  assert.equal(calls("check")[0].idempotency_key, `call:${calls("abandon")[0].session}:1:1`);
});
