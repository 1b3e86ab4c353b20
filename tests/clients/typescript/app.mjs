// The app that the shared scenarios call. Usage: node app.mjs express|fetch

import { createServer } from "node:http";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import express from "express";
import { RejectedError, Tollgate, TollgateAdmin } from "tollgate-client";
import { protect } from "tollgate-client/express";
import { protect as protectFetch } from "tollgate-client/fetch";

const ROUTES = ["api", "admin", "slots", "budget", "billed", "queue"];
const LINE_INTERVAL_MS = 50;

const { TIMEOUT_MS, ADMIN_URL, ADMIN_TOKEN } = process.env;
const onError = (error) => console.error(`${error.code}: ${error.message}`);
const tollgate = new Tollgate({ timeoutMs: Number(TIMEOUT_MS) || undefined, onError });

const calls = {
  async check({ limits, hits, fail_open: failOpen }) {
    const result = await tollgate.check(limits, { hits, failOpen });
    const remaining = result.statuses.map((status) => status.remaining);
    return { outcome: result.outcome, proceed: result.allowed, remaining };
  },

  async reserve({ limits, hits, cost, fail }) {
    const failure = new Error("the work failed");
    try {
      const { outcome } = await tollgate.reserve(limits, { hits }, ({ setCost }) => {
        if (cost != null) setCost(cost);
        if (fail) throw failure;
      });
      return { outcome };
    } catch (error) {
      if (error !== failure) throw error;
      return { outcome: "allowed" };
    }
  },

  async billing({ client, tier, credits }) {
    const admin = new TollgateAdmin({ endpoints: ADMIN_URL, token: ADMIN_TOKEN, onError });
    await admin.upsertClient(client, { tier });
    await admin.addCredits(client, { limit: "credits", amount: credits });
    const rotated = await admin.rotateKey((await admin.createKey(client)).id);
    const revoked = await admin.createKey(client);
    await admin.revokeKey(revoked.id);
    await admin.usage(client);
    return { key: rotated.secret, revoked: revoked.secret };
  },
};

function ok({ identity, report }, { usage, status = 200, cost }) {
  if (usage) report({ usage: { input: Number(usage) } });
  return {
    status: Number(status),
    headers: cost ? { "x-cost": cost } : {},
    json: { client: identity.client, tier: identity.tier, key_id: identity.key_id },
  };
}

function expressAction(req, res) {
  if (req.params.action === "fail") throw new Error("the handler failed");
  if (req.params.action === "stream") {
    res.flushHeaders();
    const timer = setInterval(() => res.write("line\n"), LINE_INTERVAL_MS);
    res.on("close", () => clearInterval(timer));
    return;
  }
  const { status, headers, json } = ok(req.tollgate, req.query);
  res.status(status).set(headers).json(json);
}

function fetchAction(request, admission) {
  const { pathname, searchParams } = new URL(request.url);
  if (pathname.endsWith("/fail")) throw new Error("the handler failed");
  if (pathname.endsWith("/stream")) {
    let timer;
    const start = (controller) => {
      timer = setInterval(() => controller.enqueue(Buffer.from("line\n")), LINE_INTERVAL_MS);
    };
    return new Response(new ReadableStream({ start, cancel: () => clearInterval(timer) }));
  }
  const { json, ...init } = ok(admission, Object.fromEntries(searchParams));
  return Response.json(json, init);
}

/** Calls a Fetch-style handler as Deno does, since Node has no such server. */
function serveFetch(handler) {
  return async (req, res) => {
    const left = new AbortController();
    res.on("close", () => res.writableEnded || left.abort());
    const headers = Object.entries(req.headersDistinct).flatMap(([name, lines]) =>
      lines.map((line) => [name, line]),
    );
    const request = new Request(`http://${req.headers.host}${req.url}`, {
      method: req.method,
      headers,
      signal: left.signal,
    });
    const response = await handler(request, { remoteAddr: { hostname: req.ip } });
    res.writeHead(response.status, Object.fromEntries(response.headers));
    // The pipeline fails when the client leaves.
    await pipeline(response.body ? Readable.fromWeb(response.body) : [], res).catch(() => {});
  };
}

const ip = (_, info) => info.remoteAddr.hostname;
const handlers = {
  express: (route) => [protect(tollgate, route), expressAction],
  fetch: (route) => serveFetch(protectFetch(tollgate, { route, ip }, fetchAction)),
}[process.argv[2]];
if (!handlers) throw new Error(`unknown variant ${process.argv[2]}; give express or fetch`);

const app = express();
for (const route of ROUTES) app.get(`/${route}/:action`, handlers(route));
app.use("/en", serveFetch(protectFetch(tollgate, { ip }, fetchAction)));
const inner = serveFetch(protectFetch(tollgate, "billed", fetchAction));
app.get("/nested/ok", protect(tollgate, "billed"), inner);
for (const [name, call] of Object.entries(calls)) {
  app.post(`/${name}`, express.json({ type: () => true }), async (req, res) => {
    try {
      res.json(await call(req.body));
    } catch (error) {
      if (!(error instanceof RejectedError)) throw error;
      onError(error);
      res.json({ outcome: "error", proceed: false, remaining: [] });
    }
  });
}

const server = createServer(app);
server.listen(0, "127.0.0.1", () => console.log(String(server.address().port)));
process.once("SIGTERM", () => {
  server.close(() => tollgate.close());
  server.closeAllConnections();
});
