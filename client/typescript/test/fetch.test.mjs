import assert from "node:assert/strict";
import { test } from "node:test";
import { protect } from "tollgate-client/fetch";
import { ALLOWED, DENIED, fail, HELD, listed, setup, until } from "./mock.mjs";

const request = (init) => new Request("https://shop.invalid/a%2Fb?q=1", init);

test("a denial never reaches the handler", async (t) => {
  const { tollgate, first } = await setup(t, { authorize: DENIED });
  const response = await protect(
    tollgate,
    { route: "api", ip: (_, info) => info.remoteAddr.hostname },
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

test("lists keep the handler's items, and none of other requests", async (t) => {
  const { tollgate } = await setup(t, { authorize: listed });
  const shared = new Response(null, { headers: { ratelimit: '"vendor";r=0', vary: "ab" } });
  const inner = protect(tollgate, "api", () => shared);
  const handler = protect(tollgate, "api", (request) => inner(request));
  for (const count of [1, 2, 3]) {
    const { headers } = await handler(request());
    assert.equal(headers.get("ratelimit"), `"vendor";r=0, "own";r=${count}`);
    assert.equal(headers.get("vary"), "ab, a");
  }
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

test("flush covers every kind of end", async (t) => {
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
    const served = protect(tollgate, "api", handler)(request(init)).then(use);
    await (end === "failed" ? assert.rejects(served, RangeError) : served);
    await tollgate.flush();
    if (end === "failed") assert.equal(calls("settle")[0].status, undefined);
    assert.deepEqual(
      calls("settle")
        .splice(0)
        .map((call) => call.end),
      [end],
    );
  }
});

test("an address loses its port", async (t) => {
  const { tollgate, calls } = await setup(t, { authorize: DENIED });
  for (const ip of ["192.0.2.1:5001", "[2001:db8::1]:80"])
    await protect(tollgate, { ip: () => ip }, fail)(request());
  assert.deepEqual(
    calls("authorize").map(({ ip }) => ip),
    ["192.0.2.1", "2001:db8::1"],
  );
});

test("a thrown HTTP error keeps its status", async (t) => {
  const { tollgate, first } = await setup(t, { authorize: HELD });
  const error = Object.assign(new Error("wrong password"), { status: 401 });
  await assert.rejects(protect(tollgate, "api", () => Promise.reject(error))(request()), error);
  assert.equal((await first("settle")).status, 401);
});

test("a repeated route counts once for each call", async (t) => {
  const { tollgate, calls, errors } = await setup(t, { authorize: HELD });
  const twice = (inner) =>
    protect(
      tollgate,
      "api",
      protect(tollgate, inner, () => new Response()),
    );
  const same = request();
  assert.equal((await twice("api")(same)).status, 200);
  await (await twice({ route: "api", values: () => ({ "context:a": "1" }) })(same)).text();
  assert.deepEqual([calls("authorize").length, errors], [3, []]);
});

test("an unread body is cut off", async (t) => {
  const ends = [];
  const fetch = async (url, { body }) => {
    if (url.endsWith("settle")) ends.push(JSON.parse(body).end);
    return Response.json(HELD);
  };
  const { tollgate } = await setup(t, {}, { fetch });
  const handler = protect(tollgate, "api", () => new Response("line"));
  const dropped = async (reads) => {
    t.mock.timers.enable({ apis: ["setTimeout"] });
    const reader = (await handler(request())).body.getReader();
    if (reads) await reader.read();
    t.mock.timers.tick(60_000);
    await assert.rejects(reader.read(), /unread/);
    await new Promise(setImmediate);
    t.mock.timers.reset();
    await tollgate.flush();
  };
  await dropped(0);
  await dropped(1);
  assert.deepEqual(ends, ["failed", "cancelled"]);
});

test("a stream reports after its handler returns", async (t) => {
  const { tollgate, first } = await setup(t, { authorize: HELD });
  const handler = protect(
    tollgate,
    "api",
    (_, { report }) =>
      new Response(new ReadableStream({ cancel: () => report({ usage: { input: 3 } }) })),
  );
  await (await handler(request())).body.cancel();
  assert.deepEqual((await first("settle")).usage, { input: 3 });
});

test("a large chunk is cut off with its slot", async (t) => {
  const { tollgate } = await setup(t, {}, { fetch: async () => Response.json(HELD) });
  const bytes = new Uint8Array(200_000).map((_, index) => index % 251);
  const handler = protect(tollgate, "api", () => new Response(bytes));
  assert.deepEqual(new Uint8Array(await (await handler(request())).arrayBuffer()), bytes);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const reader = (await handler(request())).body.getReader();
  assert.equal((await reader.read()).value.length, 1 << 16);
  t.mock.timers.tick(60_000);
  await assert.rejects(reader.read(), /unread/);
  await new Promise(setImmediate);
  t.mock.timers.reset();
});

test("a network error passes, and settles as failed", async (t) => {
  const { tollgate, first } = await setup(t, { authorize: HELD });
  assert.equal((await protect(tollgate, "api", () => Response.error())(request())).type, "error");
  assert.equal((await first("settle")).end, "failed");
});

test("a waiting upload is read ahead, and stays whole", async (t) => {
  let chunks = 0;
  const authorize = () => until(() => chunks > 16 && ALLOWED);
  const { tollgate } = await setup(t, { authorize });
  const pull = (body) => (++chunks > 64 ? body.close() : body.enqueue(new Uint8Array(1 << 16)));
  const handler = protect(tollgate, "api", async (upload) => {
    assert.ok(chunks < 24);
    return Response.json((await upload.blob()).size);
  });
  const upload = request({ method: "POST", body: new ReadableStream({ pull }), duplex: "half" });
  assert.equal(await (await handler(upload)).json(), 64 << 16);
});

test("a WebSocket keeps its slot, or is refused", async (t) => {
  const statuses = [{ limit: { algorithm: "concurrent" } }];
  const { tollgate, calls, errors } = await setup(t, { authorize: { ...HELD, statuses } });
  const upgrade = () => Object.defineProperty(new Response(), "status", { value: 101 });
  let close, admission;
  const kept = protect(tollgate, "api", (_, decision) => {
    admission = decision;
    admission.keep(new Promise((resolve) => (close = resolve)));
    return upgrade();
  });
  assert.equal((await kept(request())).status, 101);
  admission.report({ usage: { input: 3 } });
  close();
  await tollgate.flush();
  assert.deepEqual([calls("settle")[0].usage, errors], [{ input: 3 }, []]);
  admission.report({ usage: { input: 4 } });
  assert.equal((await protect(tollgate, "api", upgrade)(request())).status, 500);
  assert.deepEqual(errors, ["late_report", "websocket_not_kept"]);
  globalThis.Deno = {};
  t.after(() => delete globalThis.Deno);
  const unkept = protect(tollgate, "api", upgrade);
  for (const status of [101, 500])
    assert.equal((await unkept(request({ headers: { upgrade: "websocket" } }))).status, status);
});

test("a mounted copy counts with its request", async (t) => {
  const { tollgate, calls } = await setup(t, { authorize: { ...HELD, counted: "a" } });
  const inner = protect(tollgate, "api", () => new Response());
  const mount = protect(tollgate, "api", (outer) => inner(new Request("http://a/x", outer)));
  await mount(new Request("http://a/mount/x"));
  assert.equal(calls("authorize")[1].counted, "a");
});
