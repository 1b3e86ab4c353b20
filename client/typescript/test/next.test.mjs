// The middleware, routes and Edge Runtime of Next.js.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import Module from "node:module";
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
    [undefined, "/b/a?q", "/a", "*"],
  );
});

test("a route knows its middleware's path in any form", async (t) => {
  process.env.__NEXT_ROUTER_BASEPATH = "/b";
  t.after(() => delete process.env.__NEXT_ROUTER_BASEPATH);
  const rewrite = () =>
    new Response(null, { headers: { "x-middleware-rewrite": "http://shop/b/new" } });
  for (const [sent, seen, counted] of [
    ["/b/old", "/old", "c1"],
    ["/b/old", "/new", "c1"],
    ["/b", "/", "c1"],
    ["/b/o'brien", "/o%27brien", "c1"],
    ["/b/a", "/a.rsc", "c1"],
    ["/b/a", "/_next/data/id/a.json", "c1"],
    ["/b/a", "/A", undefined],
    ["/b/a", "/b/a", undefined],
  ]) {
    const { tollgate, calls } = await setup(t, { authorize: billed });
    const headers = overridden(
      await protect(tollgate, "api", rewrite)(nextRequest(sent, {}, "/b")),
    );
    await protect(tollgate, "api", ok)(nextRequest(seen, { headers }));
    assert.equal(calls("authorize")[1].counted, counted, seen);
  }
});

test("another host gets no refund tickets", async (t) => {
  for (const [target, isPassed] of [
    ["http://shop/b", true],
    ["http://other/b", false],
  ]) {
    const { tollgate } = await setup(t, { authorize: billed });
    const rewrite = () => new Response(null, { headers: { "x-middleware-rewrite": target } });
    const { headers } = await protect(tollgate, "api", rewrite)(nextRequest("/a"));
    assert.equal(headers.has("x-middleware-request-x-tollgate-counted"), isPassed, target);
  }
});

test("middleware judges the target of its rewrite", async (t) => {
  for (const [target, status, judged, refunded] of [
    [
      "http://shop/b/admin?q",
      DENIED.response.status,
      ["/b/admin?q", "/admin?q", "c1c2"],
      ["r1", "r2"],
    ],
    ["http://other/admin", 200, undefined, []],
  ]) {
    const authorize = (count) => (count === 3 ? DENIED : billed(count));
    const { tollgate, calls } = await setup(t, { authorize });
    const rewrite = () => new Response(null, { headers: { "x-middleware-rewrite": target } });
    const inner = protect(tollgate, "b", rewrite);
    const response = await protect(tollgate, {}, (it) => inner(it))(nextRequest("/b/a", {}, "/b"));
    const third = calls("authorize")[2];
    assert.deepEqual(
      [response.status, third && [third.path, third.other_path, third.counted]],
      [status, judged],
    );
    assert.deepEqual(
      calls("settle")
        .map((call) => call.ticket)
        .sort(),
      refunded,
    );
  }
});

test("a route's denial refunds nested middleware", async (t) => {
  const authorize = (count) => (count === 3 ? DENIED : billed(count));
  const { tollgate, calls } = await setup(t, { authorize });
  const inner = protect(tollgate, "b", () => undefined);
  const request = Object.assign(nextRequest("/a"), { sourcePage: "/proxy" });
  const headers = overridden(await protect(tollgate, "api", (request) => inner(request))(request));
  await protect(tollgate, "c", ok)(nextRequest("/a", { headers }));
  assert.deepEqual(
    calls("settle").map((call) => call.ticket),
    ["r1", "r2"],
  );
});

test("the path of the running file is judged too", async (t) => {
  let store;
  const workAsyncStorage = { getStore: () => store };
  Module._cache["/next/work-async-storage.external.js"] = { exports: { workAsyncStorage } };
  process.env.NEXT_RUNTIME = "nodejs";
  t.after(() => (store = void delete process.env.NEXT_RUNTIME));
  const withParams = (params) => ({ params: Promise.resolve(params) });
  const authorize = (count) => (count === 2 ? DENIED : billed(count));
  for (const [path, page, context, further, route = {}] of [
    ["/old?q", "/(shop)/admin/route", undefined, "/admin?q"],
    ["/old", "/a/[id]/[...all]/route", withParams({ id: "?", all: ["é", "b"] }), "/a/%3F/%C3%A9/b"],
    ["/a/%62/", "/a/[id]/[[...all]]/route", withParams({ id: "b" }), undefined],
    ["/a/b", "/a/[id]/route", undefined, undefined],
    ["/old/b", "/a/[id]/route", undefined, "*"],
    ...[undefined, "", "..", ["b", "c"]].map((id) => [
      "/old",
      "/a/[id]/route",
      withParams({ id }),
      "*",
    ]),
    ["/old", undefined, withParams({}), "*"],
    ["/old", "/admin/route", undefined, undefined, "api"],
    ["/_next/data/id/admin.json", "/admin/route", undefined, "/admin", "api"],
    ["/_next/data/id/index.json", "/", undefined, "/"],
  ]) {
    store = { page };
    const { tollgate, calls } = await setup(t, { authorize });
    await protect(tollgate, route, ok)(nextRequest(path), context);
    const [first, second] = calls("authorize");
    assert.deepEqual([first.path, second?.path ?? first.other_path], [path, further]);
    assert.deepEqual(calls("settle"), second ? [{ ticket: "r1", end: "not_started" }] : []);
  }

  store = { page: "/a/route" };
  fetch.__nextGetStaticStore = () => workAsyncStorage;
  const { tollgate, calls } = await setup(t, { authorize: billed });
  const other = protect(tollgate, {}, ok);
  await protect(tollgate, {}, () => other(nextRequest("/subrequest")))(nextRequest("/a"));
  assert.deepEqual(
    calls("authorize").map((call) => call.path),
    ["/a", "/subrequest"],
  );
});

test("the Edge Runtime hides no path", async (t) => {
  const { any } = AbortSignal;
  delete AbortSignal.any;
  process.env.NEXT_RUNTIME = "edge";
  t.after(() => {
    AbortSignal.any = any;
    delete process.env.NEXT_RUNTIME;
    delete globalThis._ENTRIES;
  });
  for (const [path, entry, pathname = path] of [
    ["/fr/api/a", "middleware", "/api/a"],
    ["/_next/data/id/FR/api/a.json", "middleware"],
    ["/old", "pages/api/[id]"],
    ["/old", "app/api/a/route"],
  ]) {
    globalThis._ENTRIES = { [`middleware_${entry}`]: {} };
    const { tollgate, calls } = await setup(t, { authorize: billed });
    const nextUrl = { basePath: "/b", pathname, locale: "fr" };
    const inner = protect(tollgate, "api", ok);
    const outer = protect(tollgate, {}, ({ url }) => inner(new Request(url)));
    await outer(Object.assign(nextRequest(`/b${path}?id=a`), { nextUrl }));
    const [, second, third] = calls("authorize");
    assert.deepEqual(
      [second.path, second.other_path, third.counted],
      ["/b/api/a?id=a", "/api/a?id=a", "c1c2"],
    );
  }
});

test("redirect() and notFound() cost their status", async (t) => {
  for (const [digest, status] of [
    ["NEXT_REDIRECT;replace;/a;200;307;", 307],
    ["NEXT_HTTP_ERROR_FALLBACK;403", 403],
    ["NEXT_NOT_FOUND", 404],
  ]) {
    const { tollgate, first } = await setup(t, { authorize: HELD });
    const handler = () => Promise.reject(Object.assign(new Error(), { digest }));
    await assert.rejects(protect(tollgate, "api", handler)(nextRequest("/a")), { digest });
    const settled = await first("settle");
    assert.deepEqual([settled.end, settled.status], ["complete", status]);
  }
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
