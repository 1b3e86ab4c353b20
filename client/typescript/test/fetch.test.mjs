import assert from "node:assert/strict";
import { test } from "node:test";
import { protect } from "tollgate-client/fetch";
import { ALLOWED, DENIED, fail, HELD, setup } from "./mock.mjs";

const request = (init) => new Request("https://shop.invalid/a%2Fb?q=1", init);

test("a denial never reaches the handler", async (t) => {
  const { tollgate, first } = await setup(t, { authorize: DENIED });
  const response = await protect(
    tollgate,
    "api",
    fail,
  )(request(), { remoteAddr: { hostname: "fe80::1%eth0" } });
  assert.deepEqual([response.status, await response.text()], [429, "später"]);
  const { scheme, host, path, ip } = await first("authorize");
  assert.deepEqual([scheme, host, path, ip], ["https", "shop.invalid", "/a%2Fb?q=1", "fe80::1"]);
});

test("immutable responses get the headers", async (t) => {
  const { tollgate, first } = await setup(t, { authorize: ALLOWED });
  const handler = protect(tollgate, { ip: () => "unknown" }, ({ url }) => Response.redirect(url));
  assert.equal((await handler(request())).headers.get("x-ratelimit-remaining"), "9");
  assert.equal((await first("authorize")).ip, undefined);
});

test("a body settles before its end", async (t) => {
  const { tollgate, calls } = await setup(t, { authorize: HELD });
  const handler = protect(
    tollgate,
    "api",
    () => new Response("hi", { headers: { "x-cost": "4" } }),
  );
  const response = await handler(request());
  assert.deepEqual(calls("settle"), []);
  assert.equal(await response.text(), "hi");
  assert.deepEqual(calls("settle")[0].values, { "header:x-cost": "4" });
});

test("waitUntil covers every kind of end", async (t) => {
  const { tollgate, calls } = await setup(t, { authorize: HELD });
  const controller = new AbortController();
  const stream = (source) => () => new Response(new ReadableStream(source));
  for (const { end, handler = stream(), init, use } of [
    { end: "complete", init: { method: "HEAD" } },
    { end: "complete", handler: () => new Response(null, { status: 204 }) },
    { end: "cancelled", use: (response) => response.body.cancel() },
    { end: "cancelled", init: { signal: controller.signal }, use: () => controller.abort() },
    { end: "failed", handler: stream({ pull: fail }), use: (response) => response.text() },
    { end: "failed", handler: fail },
  ]) {
    let background;
    const context = { waitUntil: (promise) => (background = promise) };
    const served = protect(tollgate, "api", handler)(request(init), {}, context).then(use);
    await (end === "failed" ? assert.rejects(served, RangeError) : served);
    await background;
    if (end === "failed") assert.equal(calls("settle")[0].status, undefined);
    assert.deepEqual(
      calls("settle")
        .splice(0)
        .map((call) => call.end),
      [end],
    );
  }
});
