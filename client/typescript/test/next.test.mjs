// The middleware, routes and Edge Runtime of Next.js.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { protect } from "tollgate-client/fetch";
import { ALLOWED, billed, client, DENIED, HELD, setup } from "./mock.mjs";

const ok = () => new Response(null);
const next = () => new Response(null, { headers: { "x-middleware-next": "1" } });
const nextRequest = (path, init, basePath = "") =>
  Object.assign(new Request(`http://shop${path}`, init), { nextUrl: { basePath } });

/** The request headers that Next.js gives the route after this response of its middleware. */
function overridden({ headers }) {
  const names = headers.get("x-middleware-override-headers").split(",");
  return Object.fromEntries(
    names.map((name) => [name, headers.get(`x-middleware-request-${name}`)]),
  );
}

test("a route continues the request of its middleware", async (t) => {
  const { tollgate, calls } = await setup(t, { authorize: billed });
  const inner = protect(tollgate, "b", next);
  const middleware = protect(tollgate, "api", (request) => inner(request));
  const headers = overridden(
    await middleware(nextRequest("/a", { headers: { "x-api-key": "k" } })),
  );
  await protect(tollgate, "c", ok)(nextRequest("/a", { headers }));
  const { counted, headers: judged } = calls("authorize")[2];
  assert.deepEqual([counted, judged], ["c1c2", { "x-api-key": "k" }]);
});

test("a client cannot claim that its request is counted", async (t) => {
  const { tollgate, calls, url } = await setup(t, { authorize: billed });
  const headers = overridden(await protect(tollgate, "api", next)(nextRequest("/a")));
  const changed = { "x-tollgate-counted": `${headers["x-tollgate-counted"]}c9` };
  const other = client(t, { endpoints: url, token: "other" }).tollgate;
  const route = protect(tollgate, "api", ok);
  await route(nextRequest("/a", { headers: changed }));
  await route(nextRequest("/a", { headers: { "x-tollgate-counted": "c1" } }));
  await route(nextRequest("/b", { headers }));
  await route(nextRequest("/a", { headers, method: "POST" }));
  await protect(other, "api", ok)(nextRequest("/a", { headers }));
  t.mock.timers.enable({ apis: ["Date"], now: Date.now() + 61_000 });
  await route(nextRequest("/a", { headers }));
  assert.deepEqual(
    calls("authorize").map((call) => call.counted),
    Array(7).fill(undefined),
  );
});

test("a route's denial refunds its middleware", async (t) => {
  for (const [deniedAt, refunded] of [
    [2, ["r1"]],
    [3, ["r2", "r1"]],
    [4, []],
  ]) {
    const authorize = (count) => (count === deniedAt ? DENIED : billed(count));
    const { tollgate, calls } = await setup(t, { authorize });
    const headers = overridden(await protect(tollgate, "api", next)(nextRequest("/a")));
    const inner = protect(tollgate, "c", ok);
    const request = nextRequest("/a", { headers });
    await protect(tollgate, "b", (request) => inner(request))(request);
    assert.equal(request.headers.get("x-tollgate-counted"), null);
    assert.equal(calls("authorize").at(-1).counted, deniedAt === 2 ? "c1" : "c1c2");
    assert.deepEqual(
      calls("settle"),
      refunded.map((ticket) => ({ ticket, end: "not_started" })),
    );
  }
});

test("without a token, middleware signs and bills nothing", async (t) => {
  const authorize = (count) => (count === 1 ? { ...ALLOWED, counted: "c1" } : billed(count));
  const { tollgate, calls, errors } = await setup(t, { authorize }, { token: "" });
  const middleware = protect(tollgate, "api", next);
  const { headers } = await middleware(nextRequest("/a"));
  assert.equal(headers.get("x-middleware-override-headers"), null);
  const { status } = await middleware(nextRequest("/a"));
  assert.deepEqual([status, errors], [500, ["token_needed"]]);
  assert.deepEqual(calls("settle"), [{ ticket: "r2", end: "not_started" }]);
});

test("a proxied response gets no request headers", async (t) => {
  const { tollgate } = await setup(t, { authorize: { ...HELD, counted: "c1" } });
  const { status, headers } = await protect(tollgate, "api", next)(new Request("http://shop/a"));
  assert.deepEqual([status, headers.get("x-middleware-override-headers")], [200, null]);
});

test("middleware cannot hold a slot", async (t) => {
  const { tollgate, first, errors } = await setup(t, { authorize: HELD });
  const { status } = await protect(tollgate, "api", next)(nextRequest("/a"));
  assert.deepEqual([status, errors], [500, ["held_in_middleware"]]);
  assert.equal((await first("settle")).end, "not_started");
});

test("a route's path has its basePath", async (t) => {
  const { tollgate, calls } = await setup(t, { authorize: billed });
  const handler = protect(tollgate, {}, ok);
  const init = { headers: { host: "shop" } };
  await handler(nextRequest("/a", init));
  process.env.__NEXT_ROUTER_BASEPATH = "/b";
  t.after(() => delete process.env.__NEXT_ROUTER_BASEPATH);
  await handler(nextRequest("/a?q", init));
  await handler(nextRequest("/b/a", init, "/b"));
  await handler(new Request("http://shop/a"));
  assert.deepEqual(
    calls("authorize").map((call) => call.other_path),
    [undefined, "/b/a?q", undefined, "*"],
  );
});

test("runtimes that imitate Node can import the wrapper", () => {
  for (const imitate of [
    'globalThis.EdgeRuntime = "edge-runtime"; process.getBuiltinModule = fail',
    'Object.defineProperty(globalThis, "navigator", { value: { userAgent: "Cloudflare-Workers" } })',
  ]) {
    const script = `
      const fail = (process._getActiveHandles = () => process.exit(1));
      ${imitate};
      console.log(Object.keys(await import("tollgate-client/fetch")).join());`;
    const options = { cwd: new URL("..", import.meta.url), encoding: "utf8" };
    const output = execFileSync(process.execPath, ["--input-type=module", "-e", script], options);
    assert.equal(output, "protect\n");
  }
});
