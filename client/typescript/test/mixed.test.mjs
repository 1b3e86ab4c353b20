// Fetch-style handlers and Express, inside each other.

import assert from "node:assert/strict";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import express from "express";
import { protect as protectExpress } from "tollgate-client/express";
import { protect } from "tollgate-client/fetch";
import { adapt, FORMS, loseContext } from "./adapter.mjs";
import { billed, DENIED, fail, HELD, listen, setup } from "./mock.mjs";

const ok = () => new Response(null);
const column = (calls, name) => calls.map((call) => call[name]);

test("a wrapper inside Express continues its request", async (t) => {
  for (const headersOf of Object.values(FORMS)) {
    const authorize = (count) => (count === 1 ? { ...HELD, counted: "c1" } : billed(count));
    const { tollgate, calls, first } = await setup(t, { authorize });
    const inner = protect(tollgate, "b", (_, { report }) => ok(report({ usage: { input: 3 } })));
    const handlers = [protectExpress(tollgate, "api"), loseContext, adapt(inner, headersOf)];
    const { url } = await listen(t, express().use("/v1", handlers));
    await fetch(`${url}/v1/a?b`, { headers: { "x-tollgate-call": "forged" } });
    assert.deepEqual(column(calls("authorize"), "counted"), [undefined, "c1"]);
    assert.deepEqual(column(calls("authorize"), "other_path"), [undefined, "/v1/a?b="]);
    assert.ok(calls("authorize").every(({ headers }) => !/tollgate/.test(Object.keys(headers))));
    assert.deepEqual((await first("settle")).usage, { input: 3 });
  }
});

test("a wrapper's denial refunds Express", async (t) => {
  const authorize = (count) => (count === 1 ? billed(1) : DENIED);
  const { tollgate, first } = await setup(t, { authorize });
  const handlers = [protectExpress(tollgate, "api"), adapt(protect(tollgate, "b", fail))];
  const { url } = await listen(t, express().use(handlers));
  assert.equal((await fetch(url)).status, 429);
  assert.deepEqual(await first("settle"), { ticket: "r1", end: "not_started" });
});

test("a client that leaves before the wrapper pays nothing", async (t) => {
  const { tollgate, calls, first } = await setup(t, { authorize: billed });
  const left = new AbortController();
  const leave = (req, res, next) => {
    void once(res, "close").then(() => next());
    left.abort();
  };
  const handlers = [protectExpress(tollgate, "api"), leave, adapt(protect(tollgate, "b", fail))];
  const { url } = await listen(t, express().use(handlers));
  await assert.rejects(fetch(url, { signal: left.signal }));
  assert.deepEqual(await first("settle"), { ticket: "r1", end: "not_started" });
  assert.equal(calls("authorize").length, 1);
});

test("a subrequest with copied headers counts by itself", async (t) => {
  const { tollgate, calls } = await setup(t, { authorize: billed });
  const inner = protect(tollgate, "api", ok);
  const other = adapt(({ headers }) => inner(new Request("http://shop/other", { headers })));
  const { url } = await listen(t, express().use(protectExpress(tollgate, "api"), other));
  await fetch(`${url}/a`);
  assert.deepEqual(column(calls("authorize"), "counted"), [undefined, undefined]);
});

test("Express inside a wrapper continues its request", async (t) => {
  const sent = () => new Response(null, { headers: { "x-hono-already-sent": "true" } });
  for (const [inner, end, usage] of [
    [billed(2), "complete", { input: 3 }],
    [DENIED, "not_started", undefined],
  ]) {
    const authorize = (count) => (count === 1 ? { ...HELD, counted: "c1" } : inner);
    const { tollgate, calls, first } = await setup(t, { authorize });
    let resume;
    const pause = (req, res, next) => (resume = next);
    const app = express().use(pause, loseContext, protectExpress(tollgate, "b"), (req, res) => {
      req.tollgate.report({ usage: { input: 3 } });
      res.end();
    });
    const outer = protect(tollgate, "api", (_, __, env) => sent(app(env.incoming, env.outgoing)));
    const { url } = await listen(t, async (incoming, outgoing) => {
      await outer(new Request(`http://shop${incoming.url}`), { incoming, outgoing });
      resume();
    });
    await fetch(url);
    assert.deepEqual(column(calls("authorize"), "counted"), [undefined, "c1"]);
    const settled = await first("settle");
    assert.deepEqual([settled.end, settled.usage], [end, usage]);
  }
});

test("Express finds a wrapper through an adapter's own request", async (t) => {
  const { tollgate, calls } = await setup(t, { authorize: billed });
  const app = express().use(protectExpress(tollgate, "b"), (req, res) => res.end());
  const { url } = await listen(t, app);
  await protect(tollgate, "api", ({ headers }) => fetch(url, { headers }))(new Request(url));
  assert.deepEqual(column(calls("authorize"), "counted"), [undefined, "c1"]);
});

test("a queued upload stays in Node's request", async (t) => {
  const { tollgate } = await setup(t, { authorize: { ...HELD, delay_seconds: 0.1 } });
  const handler = protect(tollgate, "api", async (_, __, req) => new Response(await text(req)));
  const { url } = await listen(t, async (req, res) => {
    const pull = (controller) => void req.on("data", (chunk) => controller.enqueue(chunk));
    const body = new ReadableStream({ pull }, { highWaterMark: 0 });
    const request = new Request("http://shop/", { method: "POST", body, duplex: "half" });
    res.end(await (await handler(request, req)).text());
  });
  assert.equal(await (await fetch(url, { method: "POST", body: "upload" })).text(), "upload");
});

test("a response without a close event frees its slot", async (t) => {
  const { tollgate, first } = await setup(t, { authorize: HELD });
  const left = new AbortController();
  const app = express().use((req, res, next) => {
    const { emit } = res;
    res.emit = (name, ...args) => name !== "close" && emit.call(res, name, ...args);
    next();
  });
  app.get("/", protectExpress(tollgate, "api"), async (req) => {
    left.abort();
    await once(req.socket, "close");
  });
  const { url } = await listen(t, app);
  await assert.rejects(fetch(url, { signal: left.signal }));
  assert.equal((await first("settle")).end, "cancelled");
});
