// Compares the CPU time of `authorize` with that of the same request by bare `fetch`.
// Needs TOLLGATE_URL, TOLLGATE_TOKEN and API_KEY.

import { Tollgate } from "tollgate-client";

const WARM_UP_MS = 3000;
const MEASURE_MS = 7000;
const CALLS_PER_ROUND = 50;

const { TOLLGATE_URL, TOLLGATE_TOKEN, API_KEY } = process.env;
const url = `${TOLLGATE_URL.split(",")[0]}/v1/authorize`;
const headers = { "content-type": "application/json" };
if (TOLLGATE_TOKEN) headers.authorization = `Bearer ${TOLLGATE_TOKEN}`;
const request = { route: "api", headers: { "x-api-key": API_KEY } };
const tollgate = new Tollgate();
const session = crypto.randomUUID();
let sequence = 0;

async function client() {
  return (await tollgate.authorize(request)).outcome;
}

async function bare() {
  const attempt = { session, sequence: ++sequence, oldest: sequence, is_retry: false };
  const body = JSON.stringify({ ...request, attempt });
  const response = await fetch(url, { method: "POST", headers, body });
  return (await response.json()).verdict;
}

async function round(call) {
  const start = process.cpuUsage();
  for (let calls = 0; calls < CALLS_PER_ROUND; calls++) {
    const verdict = await call();
    if (verdict !== "allowed") throw new Error(`a call was ${verdict}; check API_KEY's quota`);
  }
  const { user, system } = process.cpuUsage(start);
  return (user + system) / CALLS_PER_ROUND;
}

async function measure(ms) {
  const rounds = { client: [], bare: [] };
  for (const end = performance.now() + ms; performance.now() < end;) {
    // In a fixed order, garbage collections can fall into step with one side.
    for (const call of Math.random() < 0.5 ? [client, bare] : [bare, client]) {
      rounds[call.name].push(await round(call));
    }
  }
  return { client_us: median(rounds.client), bare_us: median(rounds.bare) };
}

function median(values) {
  return Math.round(values.sort((a, b) => a - b)[values.length >> 1]);
}

await measure(WARM_UP_MS);
console.log(JSON.stringify({ name: "typescript", ...(await measure(MEASURE_MS)) }));
await tollgate.close();
