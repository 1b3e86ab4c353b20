import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { pipeline, Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";
import express5 from "express";
import express4 from "express4";
import { protect, protectUpgrade } from "tollgate-client/express";
import { ALLOWED, billed, DENIED, fail, HELD, listed, listen, setup, until } from "./mock.mjs";

const GET = "GET / HTTP/1.1\r\nHost: shop\r\n\r\n";

function send(server, bytes) {
  const socket = connect(server.address().port, "127.0.0.1");
  socket.write(bytes, "latin1");
  return socket;
}

for (const [name, express] of Object.entries({ express4, express5 })) {
  const serve = (t, ...handlers) =>
    listen(
      t,
      express()
        .set("env", "test")
        .use(...handlers),
    );

  const route = (...handlers) => express.Router().get("/", ...handlers);

  describe(name, () => {
    test("lists keep the items of earlier middleware", async (t) => {
      const { tollgate } = await setup(t, { authorize: listed });
      const earlier = (_, res, next) => {
        res.set("RateLimit", '"earlier";r=5').vary("Origin");
        next();
      };
      const twice = [protect(tollgate, "api"), protect(tollgate, "api")];
      const { url } = await serve(t, earlier, ...twice, (_, res) => res.end());
      const { headers } = await fetch(url);
      assert.equal(headers.get("ratelimit"), '"earlier";r=5, "own";r=1');
      assert.equal(headers.get("vary"), "Origin, a");
    });

    test("the request is described as sent", async (t) => {
      const { tollgate, first, errors } = await setup(t, { authorize: ALLOWED });
      const { server } = await serve(t, "/v1", protect(tollgate), (req, res) =>
        res.send(req.tollgate.identity.client),
      );
      const lines = [
        "GET http://shop:81/v1/a%2Fb?q=%20 HTTP/1.0",
        "Host: shop:81",
        "Authorization: a",
        "authorization: b",
        "Cookie: a=1",
        "Cookie: b=2",
        "Constructor: \xc3\xa4\xff",
        "X-Forwarded-For: 192.0.2.1",
      ];
      assert.match(
        await text(send(server, `${lines.join("\r\n")}\r\n\r\n`)),
        /remaining: 9.*acme$/s,
      );
      const { route, host, path, ip, headers } = await first("authorize");
      assert.deepEqual(
        [route, host, path, ip],
        [undefined, "shop:81", "/v1/a%2Fb?q=%20", "127.0.0.1"],
      );
      assert.deepEqual(
        [headers.authorization, headers.cookie, headers.constructor],
        ["a, b", "a=1; b=2", "ä\ufffd"],
      );
      assert.deepEqual(errors, ["untrusted_proxy"]);
    });

    test("another credential gets its own decision", async (t) => {
      const authorize = (count) => (count === 1 ? ALLOWED : DENIED);
      const { tollgate } = await setup(t, { authorize });
      const change = (req, _, next) => next(void (req.headers["x-api-key"] = "other"));
      const { url } = await serve(t, protect(tollgate), change, protect(tollgate), fail);
      assert.equal((await fetch(url, { headers: { "x-api-key": "own" } })).status, 429);
    });

    test("headers are judged as the application left them", async (t) => {
      const { tollgate, first } = await setup(t, { authorize: DENIED });
      const change = (req, _, next) => {
        req.headers.tenant = "own";
        delete req.headers.internal;
        next();
      };
      const { server } = await serve(t, change, protect(tollgate));
      await text(send(server, "GET / HTTP/1.0\r\nTenant: a\r\nTenant: b\r\nInternal: 1\r\n\r\n"));
      assert.deepEqual((await first("authorize")).headers, { tenant: "own" });
    });

    test("a rewritten path must also be allowed", async (t) => {
      const rewrite = (req, _, next) =>
        next(void (req.url = decodeURI(req.url).replace("/en", "")));
      for (const [path, second, status] of [
        ["/v1/en/admin", DENIED, 429],
        ["/v1/en/admin", ALLOWED, 200],
        ["/v1/en/admin", { ...DENIED, reason: "no_route" }, 200],
        ["/v1?q", undefined, 200],
        ["/v1/%61", undefined, 200],
      ]) {
        const authorize = (count) => (count === 1 ? billed(1) : second);
        const { tollgate, calls } = await setup(t, { authorize });
        const { url } = await serve(t, "/v1", rewrite, protect(tollgate), (_, res) => res.end());
        assert.equal((await fetch(url + path)).status, status);
        await tollgate.flush();
        const asked = calls("authorize")
          .slice(1)
          .flatMap((call) => [call.path, call.counted]);
        assert.deepEqual(asked, second ? ["/v1/admin", "c1"] : []);
        assert.equal(calls("settle").length, status === 200 ? 0 : 1);
      }
    });

    test("an inner error refunds the outer route", async (t) => {
      const { tollgate, first } = await setup(t, { authorize: HELD });
      const { url } = await serve(t, protect(tollgate, "api"), protect(tollgate, { values: fail }));
      await fetch(url);
      assert.equal((await first("settle")).end, "not_started");
    });

    test("a queued upload whose client left costs nothing", async (t) => {
      const authorize = (count) => (count === 1 ? billed(1) : { ...HELD, delay_seconds: 600 });
      const { tollgate, calls } = await setup(t, { authorize });
      const renewal = t.mock.method(globalThis, "setInterval");
      const { server } = await serve(t, protect(tollgate, "api"), protect(tollgate, "slow"), fail);
      renewal.mock.resetCalls();
      const socket = send(server, "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 200000\r\n\r\n");
      await until(() => renewal.mock.callCount());
      socket.end("x".repeat(200_000));
      await until(() => calls("settle").filter(({ end }) => end === "not_started").length === 2);
    });

    test("a recovered error costs its status", async (t) => {
      const { tollgate, first } = await setup(t, { authorize: HELD });
      const recover = (error, _, res, next) => (error ? res.send("cached") : next());
      const { url } = await serve(t, route(protect(tollgate, "api"), fail), recover);
      await (await fetch(url)).text();
      const { end, status } = await first("settle");
      assert.deepEqual([end, status], ["complete", 200]);
    });

    test("denials pass, and mistakes give 503", async (t) => {
      const authorize = (count) =>
        count === 1 ? DENIED : [401, { error: "unauthenticated", message: "" }];
      const { tollgate, errors } = await setup(t, { authorize });
      const { url } = await serve(t, protect(tollgate, "api"), fail);
      const denied = await fetch(url);
      assert.deepEqual(
        [denied.status, denied.headers.get("retry-after"), await denied.text()],
        [429, "3", "später"],
      );
      assert.deepEqual([(await fetch(url)).status, errors], [503, ["unauthenticated"]]);
    });

    test("an empty rejection lets nothing pass", async (t) => {
      const { tollgate } = await setup(t);
      const { url } = await serve(
        t,
        protect(tollgate, { values: () => Promise.reject() }),
        (_, res) => res.end(),
      );
      assert.equal((await fetch(url)).status, 500);
    });

    test("settlements read headers and trailers", async (t) => {
      const { tollgate, first } = await setup(t, { authorize: HELD });
      const { url } = await serve(t, protect(tollgate, "api"), (_, res) => {
        res.writeHead(201, { "X-Cost": 4 }).addTrailers({ "X-Late": 5 });
        res.end();
      });
      await fetch(url);
      const { end, status, values } = await first("settle");
      assert.deepEqual(
        [end, status, values],
        ["complete", 201, { "header:x-cost": "4", "trailer:x-late": "5" }],
      );
    });

    test("an exception settles as failed", async (t) => {
      const { tollgate, calls } = await setup(t, { authorize: HELD });
      for (const handlers of [
        [protect(tollgate, "api"), fail],
        route(protect(tollgate, "api"), async () => fail()),
      ]) {
        const { url } = await serve(t, handlers);
        assert.equal((await fetch(url)).headers.get("x-ratelimit-remaining"), "9");
        assert.equal((await until(() => calls("settle").pop())).end, "failed");
      }
    });

    test("only failures after output keep their status", async (t) => {
      const { tollgate, calls } = await setup(t, { authorize: HELD });
      for (const [begin, expected] of [
        ["flushHeaders", undefined],
        ["write", 200],
      ]) {
        const { server } = await serve(t, protect(tollgate, "api"), (_, res) =>
          fail(res[begin]("line")),
        );
        await text(send(server, GET));
        const { end, status } = await until(() => calls("settle").pop());
        assert.deepEqual([end, status], ["failed", expected]);
      }
    });

    test("a slot outlasts its client", async (t) => {
      const { tollgate, calls } = await setup(t, { authorize: HELD });
      let socket;
      const work = async (req, res) => {
        socket.destroy();
        await once(res, "close");
        await new Promise(setImmediate);
        req.tollgate.report({ usage: { input: 3 } });
      };
      for (const handlers of [
        [protect(tollgate, "api"), (req, res) => work(req, res).then(() => res.end())],
        route(protect(tollgate, "api"), work),
        [protect(tollgate, "api"), route(work)],
        route(
          protect(tollgate, "api"),
          async (req, res) => void work(req, res).then(() => res.end()),
        ),
        route(protect(tollgate, "api"), (req, res) => work(req, res, res.write("line"))),
        route(protect(tollgate, "api"), (req, res) => work(req, res).then(fail)),
      ]) {
        socket = send((await serve(t, handlers)).server, GET);
        const { end, usage, status } = await until(() => calls("settle").pop());
        assert.deepEqual([end, usage], ["cancelled", { input: 3 }]);
        assert.notEqual(status, 500);
      }
    });

    test("a pipelined request waits for its turn", async (t) => {
      const { tollgate, calls, first } = await setup(t, { authorize: HELD });
      const responses = [];
      const stream = (_, res) => {
        responses.push(res);
        return once(res, "close");
      };
      const { server } = await serve(t, route(protect(tollgate, "api"), stream));
      const socket = send(server, GET.repeat(3));
      (await until(() => responses[0])).end();
      await first("settle");
      await until(() => responses[1]);
      socket.destroy();
      assert.ok(await tollgate.flush());
      assert.deepEqual([calls("authorize").length, calls("settle").length], [2, 2]);
    });

    test("a broken source settles as failed", async (t) => {
      const { tollgate, first } = await setup(t, { authorize: HELD });
      const { url } = await serve(t, protect(tollgate, "api"), (_, res) =>
        pipeline(new Readable({ read: fail }), res, () => {}),
      );
      await assert.rejects(fetch(url));
      assert.deepEqual(await first("settle"), { ticket: "secret-ticket", end: "failed" });
    });

    test("nested routes count once and share usage", async (t) => {
      const authorize = (count) => ({ ...HELD, hold: { ...HELD.hold, id: `h${count}` } });
      const { tollgate, calls } = await setup(t, { authorize });
      const nested = [{}, {}, "api", "other"].map((id) => protect(tollgate, id));
      const { url } = await serve(t, nested, (req, res) =>
        res.end(req.tollgate.report({ usage: { input: 3 } })),
      );
      await fetch(url);
      await tollgate.flush();
      assert.deepEqual(
        calls("settle").map(({ usage }) => usage.input),
        [3, 3],
      );
    });
  });
}

test("WebSocket handshakes are protected", async (t) => {
  let status;
  const { tollgate, calls } = await setup(t, {
    authorize: (count) => (count <= 2 ? DENIED : HELD),
  });
  const { server } = await listen(t);
  server.on(
    "upgrade",
    protectUpgrade(tollgate, "api", (req, socket) =>
      socket.resume().end(`HTTP/1.1 ${status} ${req.tollgate.identity.client}`),
    ),
  );
  const upgrade = "GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n";
  assert.match(await text(send(server, upgrade)), /^HTTP\/1.1 429.*später$/s);
  assert.match(await text(send(server, upgrade.replace("GET", "HEAD"))), /\r\n\r\n$/);
  for (status of [101, 400]) {
    assert.match(await text(send(server, upgrade)), /acme$/);
    assert.equal((await until(() => calls("settle").pop())).status, status);
  }
});
