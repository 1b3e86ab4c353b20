// Compares the CPU time of `authorize`, and of servers with each middleware, with that of the same
// request by bare `fetch`. Needs TOLLGATE_URL, TOLLGATE_TOKEN and API_KEY.
//
// Each side has a process of its own, because the Fetch wrapper can slow all promises.

import { fork } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import express from "express";
import { Tollgate } from "tollgate-client";
import { protect } from "tollgate-client/express";

/** Until then, the compiler takes much of the time. */
const WARM_UP_MS = 25_000;
const MEASURE_MS = 10_000;
const CALLS_PER_ROUND = 50;

const { TOLLGATE_URL, TOLLGATE_TOKEN, API_KEY } = process.env;
const url = `${TOLLGATE_URL.split(",")[0]}/v1/authorize`;
const headers = { "content-type": "application/json" };
if (TOLLGATE_TOKEN) headers.authorization = `Bearer ${TOLLGATE_TOKEN}`;
const request = { route: "api", headers: { "x-api-key": API_KEY } };
const tollgate = new Tollgate();
const session = crypto.randomUUID();
let sequence = 0;

async function authorizeBare(fields) {
  const attempt = { session, sequence: ++sequence, oldest: sequence, is_retry: false };
  const body = JSON.stringify({ route: "api", ...fields, attempt });
  return (await fetch(url, { method: "POST", headers, body })).json();
}

async function expressBare({ method, url: path, ip, headers }, res, next) {
  const { response } = await authorizeBare({ method, host: headers.host, path, ip, headers });
  res.set(response.headers).status(response.status);
  next();
}

async function fetchBare({ method, url, headers }) {
  const { host, pathname: path } = new URL(url);
  const fields = { method, host, path, headers: Object.fromEntries(headers) };
  return new Response(null, (await authorizeBare(fields)).response);
}

function serveFetch(handler) {
  return async (req, res) => {
    const { status, headers } = await handler(new Request(`http://app${req.url}`, req));
    res.writeHead(status, Object.fromEntries(headers)).end();
  };
}

/** Each returns a server's listener. */
const SERVERS = {
  express: (isBare) =>
    express().use(isBare ? expressBare : protect(tollgate, "api"), (_, res) => res.end()),
  async fetch(isBare) {
    if (isBare) return serveFetch(fetchBare);
    const { protect } = await import("tollgate-client/fetch");
    return serveFetch(protect(tollgate, "api", () => new Response(null)));
  },
};

async function repeat(isAllowed) {
  for (let calls = 0; calls < CALLS_PER_ROUND; calls++)
    if (!(await isAllowed())) throw new Error("a call was not allowed; check API_KEY's quota");
}

/** Sends the server's port, and then its CPU time for each message. */
async function runSide(form, isBare) {
  const server = createServer(await SERVERS[form]?.(isBare)).listen(0, "127.0.0.1");
  await once(server, "listening");
  const call = async () =>
    isBare
      ? (await authorizeBare(request)).verdict === "allowed"
      : (await tollgate.authorize(request)).allowed;
  process.on("disconnect", () => process.exit());
  process.on("message", async (mustCall) => {
    if (mustCall) await repeat(call);
    const { user, system } = process.cpuUsage();
    process.send(user + system);
  });
  process.send(server.address().port);
}

async function startSide(form, side) {
  const child = fork(new URL(import.meta.url), [form, side]);
  child.on("exit", (code) => code && process.exit(code));
  const reply = async () => (await once(child, "message"))[0];
  const cpuTime = (mustCall) => child.send(mustCall) && reply();
  const app = `http://127.0.0.1:${await reply()}`;
  const round = async () => {
    const start = await cpuTime(false);
    if (form in SERVERS) await repeat(async () => (await fetch(app, request)).ok);
    return ((await cpuTime(!(form in SERVERS))) - start) / CALLS_PER_ROUND;
  };
  return { child, round };
}

async function measure(sides, ms) {
  const rounds = sides.map(() => []);
  for (const end = performance.now() + ms; performance.now() < end;)
    for (const [index, { round }] of sides.entries()) rounds[index].push(await round());
  // The mean includes garbage collections, which most rounds lack.
  return rounds.map((all) => Math.round(all.reduce((sum, time) => sum + time) / all.length));
}

if (process.send) await runSide(process.argv[2], process.argv[3] === "bare");
else
  for (const form of ["authorize", ...Object.keys(SERVERS)]) {
    const sides = await Promise.all(["client", "bare"].map((side) => startSide(form, side)));
    await measure(sides, WARM_UP_MS);
    const [client_us, bare_us] = await measure(sides, MEASURE_MS);
    console.log(JSON.stringify({ name: `typescript ${form}`, client_us, bare_us }));
    for (const { child } of sides) child.disconnect();
  }
