// Checks and reservations of named limits, which need no route and verify no credential.

import { type OnError, TollgateError, UnavailableError } from "./errors.js";
import { isObject, type Reply } from "./exchange.js";
import { RENEW_INTERVAL_MS } from "./holds.js";
import type { Outbox } from "./outbox.js";
import { unref } from "./runtime.js";
import type { Transport } from "./transport.js";
import type { CheckOptions, CheckResult, Limit, Reservation, WithValue } from "./types.js";
import { errorResponse, number, readStatuses, text, toCount, unavailable } from "./wire.js";

type Operation = "check" | "peek" | "reserve";

interface Checked {
  result: CheckResult;
  reservation?: string | undefined;
}

/** Tollgate remembers an idempotency key for this long. */
const IDEMPOTENCY_MS = 10_000;
const RATE_LIMIT_HEADER = /^((x-)?ratelimit|retry-after$|x-should-retry$)/;

export class Limits {
  readonly #transport: Transport;
  readonly #outbox: Outbox;
  readonly #onError: OnError;

  constructor(transport: Transport, outbox: Outbox, onError: OnError) {
    this.#transport = transport;
    this.#outbox = outbox;
    this.#onError = onError;
  }

  async decide(
    operation: Operation,
    limits: Limit | readonly Limit[],
    options: CheckOptions,
  ): Promise<Checked> {
    const body = JSON.stringify({
      subject: writeSubject(limits),
      hits: validHits(options.hits),
      idempotency_key: operation === "peek" ? undefined : crypto.randomUUID(),
    });
    const checked = await this.#transport.call({
      path: `/v1/${operation}`,
      body: () => body,
      read: (reply) => readCheck(operation, reply),
      retryForMs: IDEMPOTENCY_MS,
      signal: options.signal,
    });
    if (!(checked instanceof UnavailableError)) return checked;
    this.#onError(checked);
    const { outcome, cause, response } = unavailable(checked);
    const outage = { outcome, cause, limits: [], headers: {} };
    if (options.failOpen === true) return { result: { ...outage, allowed: true } };
    return { result: { ...outage, allowed: false, response } };
  }

  async reserve<T>(
    limits: Limit | readonly Limit[],
    options: CheckOptions,
    work: (reservation: Reservation) => T,
  ): Promise<WithValue<CheckResult, Awaited<T>>> {
    const { hits = 1, failOpen, signal } = options;
    signal?.throwIfAborted();
    // The call runs to its end, because only its response has the ID to cancel.
    const { result, reservation } = await this.decide("reserve", limits, { hits, failOpen });
    if (!result.allowed) return result;
    let cost: number | undefined;
    const setCost = (value: number) => {
      const count = toCount(value);
      if (count === undefined) {
        this.#onError(
          new TollgateError("invalid_usage", `ignored the cost ${value}; set a number from 0`),
        );
      }
      cost = count ?? cost;
    };
    const end = reservation ? this.#hold(reservation) : undefined;
    try {
      signal?.throwIfAborted();
      const value = await work({ ...result, setCost });
      cost ??= hits;
      return { ...result, value };
    } finally {
      await end?.(cost);
    }
  }

  /** Extends the reservation until the returned function commits it, or cancels it without hits. */
  #hold(reservation: string): (hits: number | undefined) => Promise<void> {
    let isOpen = true;
    const extend = () => {
      this.#transport.post("/v1/extend", { reservation }).catch((error: unknown) => {
        if (!isOpen || !(error instanceof TollgateError)) return;
        if (error.code === "unknown_reservation") clearInterval(timer);
        this.#onError(error);
      });
    };
    const timer = unref(setInterval(extend, RENEW_INTERVAL_MS));
    return (hits) => {
      isOpen = false;
      clearInterval(timer);
      // A reservation ends only once, so a repeat is safe even after its key has expired.
      const body = { reservation, hits, idempotency_key: crypto.randomUUID() };
      const path = hits === undefined ? "/v1/cancel" : "/v1/commit";
      return this.#outbox.send({ send: () => this.#transport.post(path, body) });
    };
  }
}

function writeSubject(limits: Limit | readonly Limit[]) {
  const list = [limits]
    .flat()
    .map(({ name, values, tier, hits }) => ({ name, values, tier, hits: validHits(hits) }));
  return list.length === 1 && list[0]?.hits === undefined ? { limit: list[0] } : { limits: list };
}

/** JSON would turn NaN into null, which costs one hit. */
function validHits(hits: number | undefined): number | undefined {
  if (hits === undefined || (Number.isInteger(hits) && hits >= 0)) return hits;
  throw new TypeError(`hits is ${hits}; give a whole number from 0`);
}

function readCheck(operation: Operation, reply: Reply): Checked | undefined {
  const json = operation === "reserve" ? reply.json.decision : reply.json;
  if (!isObject(json) || !Array.isArray(json.statuses)) return undefined;
  const limits = readStatuses(json.statuses);
  const headers: Record<string, string> = {};
  for (const [name, value] of reply.headers)
    if (RATE_LIMIT_HEADER.test(name)) headers[name] = value;
  if (json.verdict === "allowed" && reply.status === 200) {
    return {
      result: { outcome: "allowed", allowed: true, limits, headers },
      reservation: text(reply.json.reservation),
    };
  }
  if (json.verdict !== "denied" || (reply.status !== 200 && reply.status !== 429)) return undefined;
  const response = errorResponse(429, "rate_limited", "too many requests");
  Object.assign(response.headers, headers);
  const retryAfterSeconds = number(json.retry_after_seconds);
  return {
    result: { outcome: "denied", allowed: false, limits, headers, retryAfterSeconds, response },
  };
}
