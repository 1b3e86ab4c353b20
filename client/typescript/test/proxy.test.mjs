// Deno and Bun obey `HTTP_PROXY`. These tests imitate their globals.

import assert from "node:assert/strict";
import { afterEach, test } from "node:test";
import { bypassProxy } from "../dist/proxy.js";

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

test("Bun refuses an endpoint behind its proxy", () => {
  globalThis.Bun = {};
  process.env = { http_proxy: "http://proxy", NO_PROXY: "localhost, .svc" };
  assert.throws(() => bypassProxy("http://node:8080"), /NO_PROXY/);
  for (const endpoint of ["https://node", "http://localhost:8080", "http://node.svc"])
    assert.deepEqual(bypassProxy(endpoint), {});
});
