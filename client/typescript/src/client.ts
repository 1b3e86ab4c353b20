// The decision client's public methods.

import { errorReporter, type OnError, TollgateError } from "./errors.js";
import { Holds, toCount } from "./holds.js";
import { decide, keep } from "./limits.js";
import { Outbox } from "./outbox.js";
import { wait } from "./runtime.js";
import { Session, unavailable } from "./session.js";
import { Transport } from "./transport.js";
import type * as api from "./types.js";

/** Outlasts an election, and fits into the grace period of a container. */
const FLUSH_TIMEOUT_MS = 5000;
const FLUSH_POLL_MS = 10;

/** Clients with equal values are the same Tollgate. As a property, it would show the token. */
export const clusters = new WeakMap<Tollgate, string>();
/** Lets a route refund what the middleware of Next.js has charged. */
export const holdsOf = new WeakMap<Tollgate, Holds>();

/**
 * Authenticates and limits requests. Create one for each process.
 *
 * Denials and outages are values. A mistake in the call itself throws a `RejectedError`.
 */
export class Tollgate {
  /** Passes an error to the option `onError`, for middleware. Never throws. */
  readonly reportError: OnError;
  readonly #outbox: Outbox;
  readonly #session: Session;
  readonly #holds: Holds;
  readonly #queued = new Set<AbortController>();
  #isClosed = false;

  /** Defaults: `TOLLGATE_URL` or else http://127.0.0.1:8080, `TOLLGATE_TOKEN`, and 2 seconds. */
  constructor(options: api.TollgateOptions = {}) {
    this.reportError = errorReporter(options.onError);
    this.#outbox = new Outbox(new Transport(options, "TOLLGATE"), this.reportError);
    this.#session = new Session(this.#outbox);
    this.#holds = new Holds(this.#outbox);
    holdsOf.set(this, this.#holds);
    clusters.set(this, this.#outbox.transport.identify());
  }

  /** Verifies a request's credentials, and applies its route's policies and limits. */
  authorize(request: api.AuthorizeRequest): Promise<api.Decision>;
  /**
   * Runs `work` if the request is allowed, and settles the request afterwards. Concurrency limits,
   * queues and costs from the response need this form.
   */
  authorize<T>(
    request: api.AuthorizeRequest,
    work: (admission: api.Admission) => T,
  ): Promise<api.WithValue<api.Decision, T>>;
  async authorize(request: api.AuthorizeRequest, work?: (admission: api.Admission) => unknown) {
    if (!work) return (await this.#session.authorize(request, false)).decision;
    const admission = await this.admit(request);
    if (!admission.allowed) return admission;
    let end: api.End = "failed";
    try {
      const value = await work(admission);
      end = "complete";
      return { ...admission, value };
    } finally {
      await admission.settle(request.signal?.aborted ? "cancelled" : end);
    }
  }

  /** `authorize` for middleware. An allowed request keeps its slots until you `settle` it. */
  async admit(request: api.AuthorizeRequest) {
    const { decision, hold, refundTicket, delayMs } = await this.#session.authorize(request, true);
    if (!decision.allowed) return decision;
    const admission = this.#holds.open(decision, hold, refundTicket);
    if (delayMs && !this.#isClosed) {
      const closing = new AbortController();
      this.#queued.add(closing);
      await wait(delayMs, undefined, request.signal, closing.signal);
      this.#queued.delete(closing);
    }
    if (!request.signal?.aborted && !(delayMs && this.#isClosed)) return admission;
    void admission.settle("not_started");
    request.signal?.throwIfAborted();
    const error = new TollgateError("closed", "refused a queued request after `close`");
    this.reportError(error);
    return unavailable(error);
  }

  /** Spends hits of all the limits, or of none. */
  async check(limits: api.Limit | readonly api.Limit[], options: api.CheckOptions = {}) {
    const attempt = this.#session.begin();
    const key = `call:${attempt.session}:${attempt.sequence}:${attempt.oldest}`;
    let mustAbandon = false;
    const onDoubt = () => (mustAbandon = true);
    try {
      const [result] = await decide(this.#outbox, "/v1/check", limits, options, { key, onDoubt });
      if (result.allowed) mustAbandon = false;
      return result;
    } finally {
      this.#session.end(attempt, mustAbandon);
    }
  }

  /**
   * Holds hits or slots while `work` runs, and then charges the cost that it has set. Without a
   * cost, it charges the reserved hits, or nothing if `work` throws.
   */
  async reserve<T>(
    limits: api.Limit | readonly api.Limit[],
    { hits = 1, failOpen, signal }: api.CheckOptions,
    work: (reservation: api.Reservation) => T,
  ): Promise<api.WithValue<api.CheckResult, T>> {
    signal?.throwIfAborted();
    // The call runs to its end, because only its response has the ID to cancel.
    const [result, id] = await decide(this.#outbox, "/v1/reserve", limits, { hits, failOpen });
    if (!result.allowed) return result;
    const end = id ? keep(this.#outbox, id) : undefined;
    let cost: number | undefined;
    const setCost = (value: number) => (cost = toCount("a cost", value, this.reportError) ?? cost);
    try {
      signal?.throwIfAborted();
      const value = await work({ ...result, setCost });
      cost ??= hits;
      return { ...result, value };
    } finally {
      await end?.(cost);
    }
  }

  /** Waits for running requests and undelivered reports, and returns false if time runs out. */
  async flush(timeoutMs = FLUSH_TIMEOUT_MS): Promise<boolean> {
    const deadline = performance.now() + timeoutMs;
    const isIdle = () => this.#session.size + this.#holds.size + this.#outbox.size === 0;
    while (!isIdle() && performance.now() < deadline) await wait(FLUSH_POLL_MS);
    return isIdle();
  }

  /** Call it before exit. Refuses queued requests, and settles running ones after half the time. */
  async close(timeoutMs = FLUSH_TIMEOUT_MS): Promise<void> {
    this.#isClosed = true;
    for (const closing of this.#queued) closing.abort();
    // Their middleware needs a turn to refund the outer decisions.
    if (this.#queued.size > 0) await wait(0);
    await this.flush(timeoutMs / 2);
    this.#holds.cancelAll();
    if (!(await this.flush(timeoutMs / 2))) this.#outbox.close();
  }
}
