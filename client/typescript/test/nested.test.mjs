import assert from "node:assert/strict";
import { test } from "node:test";
import { protect } from "tollgate-client/fetch";
import { billed, client, DENIED, fail, HELD, setup, until } from "./mock.mjs";

const request = (path = "/") => new Request(`https://shop.invalid${path}`);
const respond = (status) => new Response(null, { status });
const ok = () => respond(200);

test("a copy is the same request, also for another client object", async (t) => {
  for (const [copy, counted, token = "secret-token"] of [
    [(sent) => sent.clone(), []],
    [(sent) => new Request(sent), []],
    [(sent) => new Request(sent, { headers: { cookie: "a" } }), ["c1"]],
    [() => request("/other"), [undefined]],
    [(sent) => sent, [undefined], "other-token"],
  ]) {
    const { tollgate, calls, url } = await setup(t, { authorize: billed });
    const inner = protect(client(t, { endpoints: url, token }).tollgate, "api", ok);
    const options = { route: "api", ip: () => "192.0.2.1", values: () => ({ "context:a": "1" }) };
    await protect(tollgate, options, (sent) => inner(copy(sent)))(request());
    const [first, ...later] = calls("authorize");
    assert.deepEqual(
      later.map((call) => call.counted),
      counted,
    );
    if (counted[0]) assert.deepEqual([later[0].ip, later[0].values], [first.ip, first.values]);
  }
});

test("separate requests in one context count by themselves", async (t) => {
  const { tollgate, calls } = await setup(t, { authorize: billed });
  const inner = protect(tollgate, "api", ok);
  const pool = [() => outer(request()), () => inner(request()), () => inner(request())];
  const outer = protect(tollgate, "api", async () => {
    for (const job of pool.splice(0)) await job();
    return ok();
  });
  await outer(request());
  assert.deepEqual(
    calls("authorize").map((call) => call.counted),
    Array(3).fill(undefined),
  );
});

test("only a denial that ends the request refunds it", async (t) => {
  for (const [use, refunds] of [
    [(inner, sent) => inner(sent), [{ ticket: "r1", end: "not_started" }]],
    [(inner, sent) => inner(sent).then(ok), []],
    [(inner) => inner(request("/other")), []],
  ]) {
    const authorize = (count) => (count === 1 ? billed(1) : DENIED);
    const { tollgate, calls } = await setup(t, { authorize });
    const middle = protect(tollgate, "api", (sent) => use(protect(tollgate, "b", fail), sent));
    await protect(tollgate, "api", middle)(request());
    assert.deepEqual(calls("settle"), refunds);
  }
});

test("closing refunds a queued request", async (t) => {
  const authorize = (count) => (count === 1 ? billed(1) : { ...HELD, delay_seconds: 600 });
  const { tollgate, calls } = await setup(t, { authorize });
  const renewal = t.mock.method(globalThis, "setInterval");
  const served = protect(tollgate, "api", protect(tollgate, "slow", fail))(request());
  await until(() => renewal.mock.callCount());
  await tollgate.close();
  assert.deepEqual(
    calls("settle").map(({ end }) => end),
    ["not_started", "not_started"],
  );
  assert.equal((await served).status, 503);
});

test("a handler behind an early response is billed, or does not run", async (t) => {
  for (const [status, expected] of [
    [202, ["complete", { input: 3 }]],
    [504, ["not_started", undefined]],
  ]) {
    const authorize = (count) => (count === 1 ? HELD : billed(count));
    const { tollgate, calls } = await setup(t, { authorize });
    const inner = protect(tollgate, "b", (_, { report }) => ok(report({ usage: { input: 3 } })));
    await protect(tollgate, "api", (sent) => respond(status, inner(sent)))(request());
    await tollgate.flush();
    const { end, usage } = calls("settle").at(-1);
    assert.deepEqual([end, usage], expected);
  }
});
