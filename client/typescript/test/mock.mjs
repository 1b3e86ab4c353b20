// Small servers that stand in for nodes.

import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { Tollgate } from "tollgate-client";

export const ALLOWED = {
  verdict: "allowed",
  route: "api",
  identity: { provider: "keys", client: "acme", key_id: "k1", roles: [], scopes: [] },
  statuses: [],
  response: { status: 200, headers: { "x-ratelimit-remaining": "9" }, body: "" },
};
export const HELD = {
  ...ALLOWED,
  hold: { id: "h1", ticket: "secret-ticket", reads: ["header:x-cost", "trailer:x-late"] },
};
export const billed = (count) => ({ ...ALLOWED, counted: `c${count}`, refund_ticket: `r${count}` });
export const listed = (count) => ({
  ...ALLOWED,
  response: { status: 200, headers: { ratelimit: `"own";r=${count}`, vary: "a" }, body: "" },
});
export const DENIED = {
  verdict: "denied",
  statuses: [],
  response: { status: 429, headers: { "retry-after": "3" }, body: "später" },
};
export const OUTAGE = [503, { error: "no_leader", message: "no leader" }];
export const FROZEN = () => new Promise(() => {});

export async function listen(t, handler) {
  const server = createServer(handler).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  return { server, url: `http://127.0.0.1:${server.address().port}` };
}

/** `replies` maps a path's last segment to a body, [status, body, headers], or a function. */
export async function node(t, replies = {}) {
  const bodies = {};
  const calls = (name) => (bodies[name] ??= []);
  const { url } = await listen(t, async (req, res) => {
    const name = req.url.split("?")[0].split("/").at(-1);
    const count = calls(name).push(JSON.parse((await text(req).catch(() => "")) || "{}"));
    let reply = replies[name] ?? {};
    if (typeof reply === "function") reply = await reply(count, req, res);
    const [status, body, headers] = Array.isArray(reply) ? reply : [200, reply];
    res.writeHead(status, headers).end(typeof body === "string" ? body : JSON.stringify(body));
  });
  return { url, calls, first: (name) => until(() => calls(name)[0]) };
}

export function client(t, options) {
  const errors = [];
  const tollgate = new Tollgate({
    timeoutMs: 10_000,
    token: "secret-token",
    onError: (error) => errors.push(error.code),
    ...options,
  });
  t.after(() => tollgate.close(0));
  return { tollgate, errors };
}

export async function setup(t, replies, options) {
  const mock = await node(t, replies);
  return { ...mock, ...client(t, { endpoints: mock.url, ...options }) };
}

export async function until(condition) {
  for (const end = performance.now() + 20_000; performance.now() < end;) {
    const value = condition();
    if (value) return value;
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
  throw new Error(`never true: ${condition}`);
}

export function fail() {
  throw new RangeError("the work failed");
}
