// Checks and reservations of named limits, which need no route and verify no credential.

import { RejectedError, TollgateError } from "./errors.js";
import { RENEW_INTERVAL_MS } from "./holds.js";
import type { Outbox } from "./outbox.js";
import { unref } from "./runtime.js";
import { errorResponse, unavailable } from "./session.js";
import { isObject, type Json } from "./transport.js";
import type { CheckOptions, CheckResult, Limit, LimitStatus } from "./types.js";

type Checked = [result: CheckResult, reservation?: unknown];

/** Tollgate remembers an idempotency key for this long. */
const IDEMPOTENCY_MS = 10_000;
const RATE_LIMIT_HEADER = /^((x-)?ratelimit|retry-after$|x-should-retry$)/;

export async function decide(
  { transport, onError }: Outbox,
  path: "/v1/check" | "/v1/reserve",
  named: Limit | readonly Limit[],
  options: CheckOptions,
  { key = crypto.randomUUID(), ...call }: { key?: string; onDoubt?: () => void } = {},
): Promise<Checked> {
  // Copies, because all attempts must be identical.
  const limits = [named].flat().map((limit) => ({ ...limit, values: { ...limit.values } }));
  // JSON would turn NaN into null, which costs one hit.
  for (const { hits = 1 } of [options, ...limits])
    if (!Number.isInteger(hits)) throw new TypeError(`hits is ${hits}; give a whole number`);
  const body = { subject: { limits }, hits: options.hits, idempotency_key: key };
  const deadline = performance.now() + Math.min(transport.timeoutMs, IDEMPOTENCY_MS);
  const { signal } = options;
  const checked = await transport.call(path, body, { ...call, read, deadline, signal });
  if (checked instanceof RejectedError) throw checked;
  if (!(checked instanceof TollgateError)) return checked;
  onError(checked);
  const outage = unavailable(checked);
  if (options.failOpen !== true) return [outage];
  return [{ ...outage, allowed: true, response: { status: 200, headers: {}, body: "" } }];
}

/** Extends the reservation until the returned function commits it, or cancels it without hits. */
export function keep(outbox: Outbox, reservation: unknown): (hits?: number) => Promise<void> {
  let isOpen = true;
  const extend = async () => {
    const result = await outbox.transport.post("/v1/extend", { reservation });
    if (isOpen && result instanceof TollgateError) outbox.onError(result);
  };
  const timer = unref(setInterval(() => void extend(), RENEW_INTERVAL_MS));
  return (hits) => {
    isOpen = false;
    clearInterval(timer);
    // A reservation ends only once, so a repeat is safe even after its key has expired.
    const body = { reservation, hits, idempotency_key: crypto.randomUUID() };
    return outbox.send({ path: hits === undefined ? "/v1/cancel" : "/v1/commit", body });
  };
}

function read(json: Json, { status, headers: all }: Response): Checked | undefined {
  const decision = isObject(json.decision) ? json.decision : json;
  if (!Array.isArray(decision.statuses)) return undefined;
  const statuses = decision.statuses as LimitStatus[];
  const headers = Object.fromEntries([...all].filter(([name]) => RATE_LIMIT_HEADER.test(name)));
  if (decision.verdict === "allowed" && status === 200) {
    const response = { status, headers, body: "" };
    return [{ outcome: "allowed", allowed: true, statuses, response }, json.reservation];
  }
  if (decision.verdict !== "denied") return undefined;
  const response = errorResponse(429, "rate_limited", "too many requests");
  Object.assign(response.headers, headers);
  return [{ outcome: "denied", allowed: false, statuses, response }];
}
