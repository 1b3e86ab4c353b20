// Fetch-style handlers behind a mount, which removes a prefix from their path.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { once } from "node:events";
import { get } from "node:http";
import http2 from "node:http2";
import { connect } from "node:net";
import { test } from "node:test";
import { protect } from "tollgate-client/fetch";
import { adapt, FORMS } from "./adapter.mjs";
import { billed, fail, listen, setup, until } from "./mock.mjs";

const ok = () => new Response(null);
const HOST = { headers: { host: "shop" } };

/** Returns a protected handler, and the `other_path` of its calls. */
async function setupHandler(t, options = {}) {
  const { tollgate, calls } = await setup(t, { authorize: billed });
  const others = () => calls("authorize").map((call) => call.other_path);
  return { tollgate, inner: protect(tollgate, options, ok), others };
}

test("a mount does not hide the path as sent", async (t) => {
  const inits = [() => ({}), ({ headers }) => ({ headers, method: "DELETE" })];
  for (const [sent, seen, other] of [
    ["/v1/admin?a", "/admin?a", "/v1/admin?a"],
    ["/v1/%61dmin/", "/admin", "/v1/%61dmin/"],
    ["/v1", "/", "/v1"],
    ["/admin", "/admin", undefined],
    ["/page", "/subrequest", undefined],
  ]) {
    const { inner, others } = await setupHandler(t);
    for (const init of inits) {
      const mount = adapt((request) => inner(new Request(`http://shop${seen}`, init(request))));
      await fetch((await listen(t, mount)).url + sent);
    }
    assert.deepEqual(others(), [other, other]);
  }
});

test("escapes do not make a mount look like a rewrite", async (t) => {
  const { inner, others } = await setupHandler(t);
  const mount = adapt((request) => {
    const path = decodeURIComponent(new URL(request.url).pathname).slice("/v1".length);
    return inner(new Request(`http://shop${path}`, request));
  });
  const { url } = await listen(t, mount);
  const paths = ["/v1/a%09", "/v1/%0Aa", "/v1/a%20", "/v1/a%23b", "/v1/a%3Fb", "/v1/a%5Cb%5C.."];
  for (const path of paths) await fetch(url + path);
  assert.deepEqual(others(), paths.with(4, "/v1/a%3Fb?b"));
});

test("a queue does not give a request the path of another", async (t) => {
  for (const headersOf of Object.values(FORMS)) {
    const { inner, others } = await setupHandler(t);
    let queue;
    const mount = async (request) => {
      if (!queue) return ok((queue = new AsyncResource("queue")));
      return queue.runInAsyncScope(() => inner(new Request("http://shop/a", request)));
    };
    const { url } = await listen(t, adapt(mount, headersOf));
    await fetch(`${url}/a`);
    await fetch(`${url}/v1/a`, { headers: { "x-tollgate-path": "forged /a" } });
    assert.deepEqual(others(), ["/v1/a"]);
  }
});

test("a long path is judged, and can still be forwarded", async (t) => {
  const { inner, others } = await setupHandler(t);
  const upstream = await listen(t, adapt(ok));
  const path = `/${"a".repeat(9000)}`;
  const mount = async ({ headers }) => {
    await inner(new Request(`http://shop${path}`, { headers }));
    const forgotten = { "x-tollgate-path": `${headers.get("x-tollgate-path")}0` };
    await inner(new Request(`http://shop${path}`, { headers: forgotten }));
    return fetch(upstream.url + path, { headers });
  };
  const { url } = await listen(t, adapt(mount));
  assert.equal((await fetch(`${url}/v1${path}`)).status, 200);
  assert.deepEqual(others(), [`/v1${path}`, "*"]);
});

test("a request from before the import is found, unless it could be another", async (t) => {
  for (const [connections, other] of [
    [[["/v1/a"], ["/b"]], "/v1/a"],
    [[["/a"]], undefined],
    [[["/a"], ["/v1/a"]], "*"],
    [[["/a", "/v1/a", "/a"]], "*"],
  ]) {
    const { inner, others } = await setupHandler(t);
    const waiting = [];
    const { server } = await listen(t, (req, res) => {
      delete req.headers["x-tollgate-path"];
      waiting.push(res);
    });
    for (const paths of connections) {
      const socket = connect(server.address().port, "127.0.0.1").on("error", ok).resume();
      socket.write(paths.map((path) => `GET ${path} HTTP/1.1\r\nhost: shop\r\n\r\n`).join(""));
    }
    await until(() => waiting.length === connections.flat().length);
    for (const init of [HOST, {}]) await inner(new Request("http://shop/a", init));
    assert.deepEqual(others(), [other, other]);
    await Promise.all(waiting.map(({ socket }) => socket && once(socket.destroy(), "close")));
  }
});

test("an outer call passes on what it knows of the path", async (t) => {
  for (const [route, init, other] of [
    [{}, {}, undefined],
    ["b", {}, "/v1/a"],
    ["b", HOST, "*"],
    [{ route: "b", sentUrl: () => "/shop/v1/a" }, HOST, "/shop/v1/a"],
  ]) {
    const { tollgate, inner, others } = await setupHandler(t);
    const outer = protect(tollgate, route, (request) =>
      inner(new Request("http://shop/a", request)),
    );
    await outer(new Request("http://shop/v1/a", init));
    assert.equal(others()[1], other);
  }
});

test("without Node's server, the platform's arguments show the path", async (t) => {
  const incoming = { method: "GET", url: "/v1/a", headers: {}, rawHeaders: [] };
  const context = Object.defineProperty({}, "event", { get: fail });
  for (const [args, other, options] of [
    [[{ incoming }, undefined], "/v1/a"],
    [[{ event: { requestContext: {}, rawPath: "/v1/a" } }], "/v1/a"],
    [[{ requestContext: {}, path: "/a" }], undefined],
    [[{ requestIP: () => ({}) }, undefined], undefined],
    [[{ requestIP: () => null }, undefined], "*"],
    [[context], "*"],
    [[], "*"],
    [[], "/v1/a", { sentUrl: () => "http://shop/v1/a" }],
  ]) {
    const { inner, others } = await setupHandler(t, options);
    const headers = { host: "shop", "x-tollgate-path": "undefined /a" };
    await inner(new Request("http://shop/a", { headers }), ...args);
    assert.deepEqual(others(), [other]);
  }
});

test("a request that no client has sent is trusted", async (t) => {
  const { inner, others } = await setupHandler(t);
  await inner(new Request("http://shop/a"));
  await inner(new Request("http://shop/a"), {}, { waitUntil: fail });
  process.env.AWS_LAMBDA_FUNCTION_NAME = "shop";
  t.after(() => delete process.env.AWS_LAMBDA_FUNCTION_NAME);
  await inner(new Request("http://shop/a"));
  assert.deepEqual(others(), [undefined, "*", "*"]);
});

test("a URL without a host has no certain path", async (t) => {
  const { tollgate, calls } = await setup(t, { authorize: billed });
  const inner = protect(tollgate, {}, ok);
  const { server } = await listen(t, async (req, res) => {
    await inner(new Request("http://shop/a", { headers: req.headers }));
    // Bun leaves the URL as sent.
    await inner(Object.defineProperty(new Request("http://shop/"), "url", { value: req.url }), req);
    res.end();
  });
  const socket = connect(server.address().port, "127.0.0.1");
  socket.write("GET http:///x/v1/a HTTP/1.0\r\n\r\n");
  await once(socket.resume(), "end");
  const paths = calls("authorize").map((call) => [call.path, call.other_path]);
  assert.deepEqual(paths, [
    ["/a", "*"],
    ["http:///x/v1/a", undefined],
  ]);
});

test("an echoed header opens neither an upgrade nor HTTP/2", async (t) => {
  const { inner, others } = await setupHandler(t);
  const { server, url } = await listen(t, (req, res) => res.end(req.headers["x-tollgate-path"]));
  const headers = { "x-tollgate-path": await (await fetch(`${url}/a`)).text() };
  const mount = (req) => {
    const lines = FORMS.rawHeaders(req).filter(([name]) => !name.startsWith(":"));
    return inner(new Request("http://shop/a", { headers: lines }));
  };
  server.on("upgrade", (req, socket) => mount(req).then(() => socket.destroy()));
  const upgrade = { ...headers, connection: "upgrade", upgrade: "websocket" };
  await once(get(`${url}/v1/a`, { headers: upgrade }), "error");

  const second = http2.createServer(async (req, res) => {
    await mount(req);
    // Without the header, as in a request from before the import.
    await inner(new Request("http://shop/a"));
    await inner(Object.assign(new Request("http://shop/a"), { [Symbol("incoming")]: req }));
    res.end();
  });
  await once(second.listen(0, "127.0.0.1"), "listening");
  const session = http2.connect(`http://127.0.0.1:${second.address().port}`);
  t.after(() => {
    session.close();
    return second[Symbol.asyncDispose]();
  });
  await once(session.request({ ...headers, ":path": "/v1/a" }).resume(), "end");
  assert.deepEqual(others(), ["/v1/a", "/v1/a", "*", "/v1/a"]);
});
