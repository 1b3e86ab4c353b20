// Deno and Bun obey `HTTP_PROXY`. Their tests imitate their globals.

import assert from "node:assert/strict";
import { setGlobalProxyFromEnv } from "node:http";
import { afterEach, test } from "node:test";
import { bypassProxy } from "../dist/proxy.js";
import { ALLOWED, client, listen, setup } from "./mock.mjs";

const variables = process.env;

afterEach(() => {
  process.env = variables;
  delete globalThis.Deno;
  delete globalThis.Bun;
});

test("Deno connects past its proxy", () => {
  globalThis.Deno = { createHttpClient: (options) => options };
  process.env = {};
  assert.deepEqual(bypassProxy("http://node:8080"), {});
  process.env = { HTTP_PROXY: "http://proxy" };
  const proxy = { transport: "tcp", hostname: "node", port: 8080 };
  assert.deepEqual(bypassProxy("http://node:8080"), { client: { proxy } });
});

test("Bun connects past its proxy", () => {
  globalThis.Bun = { semver: { order: () => 0 } };
  assert.deepEqual(bypassProxy("https://node"), { proxy: false });
});

test("an older Bun refuses an endpoint behind its proxy", () => {
  globalThis.Bun = { semver: { order: () => -1 } };
  process.env = { ALL_PROXY: "http://proxy" };
  assert.throws(() => bypassProxy("http://node:8080"), /NO_PROXY/);
  process.env = { http_proxy: "http://proxy", NO_PROXY: "localhost, .svc" };
  assert.throws(() => bypassProxy("http://node:8080"), /NO_PROXY/);
  for (const endpoint of ["https://node", "http://localhost:8080", "http://node.svc"])
    assert.deepEqual(bypassProxy(endpoint), {});
});

test("Node uses its proxy only with a `fetch` of the program", async (t) => {
  const { tollgate, url } = await setup(t, { authorize: ALLOWED });
  let connections = 0;
  const proxy = await listen(t, (_, response) => response.writeHead(502).end());
  proxy.server.on("connection", () => connections++);
  proxy.server.on("connect", (_, socket) => socket.end("HTTP/1.1 502 Bad Gateway\r\n\r\n"));
  t.after(setGlobalProxyFromEnv({ HTTP_PROXY: proxy.url }));
  assert.equal((await tollgate.authorize({ route: "api" })).allowed, true);
  assert.equal(connections, 0);
  const asked = client(t, { endpoints: url, fetch, timeoutMs: 1000 }).tollgate;
  assert.equal((await asked.authorize({ route: "api" })).allowed, false);
  assert.notEqual(connections, 0);
});
