// The decision client's public methods.

import { errorReporter, type OnError } from "./errors.js";
import { Holds } from "./holds.js";
import { Limits } from "./limits.js";
import { Outbox } from "./outbox.js";
import { environment, sleep } from "./runtime.js";
import { Session } from "./session.js";
import { Transport } from "./transport.js";
import type {
  Admission,
  AuthorizeRequest,
  CheckOptions,
  CheckResult,
  Decision,
  Denied,
  Limit,
  OpenAdmission,
  Reservation,
  TollgateOptions,
  Unavailable,
  WithValue,
} from "./types.js";

/** Outlasts an election, and fits into the grace period of a container. */
const FLUSH_TIMEOUT_MS = 5000;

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
  readonly #limits: Limits;

  /** Defaults: `TOLLGATE_URL` or else http://127.0.0.1:8080, `TOLLGATE_TOKEN`, and 2 seconds. */
  constructor(options: TollgateOptions = {}) {
    const transport = new Transport(options, {
      endpoints: environment("TOLLGATE_URL") ?? "http://127.0.0.1:8080",
      token: environment("TOLLGATE_TOKEN"),
      timeoutMs: 2000,
      bytesMax: 1 << 20,
    });
    this.reportError = errorReporter(options.onError);
    this.#outbox = new Outbox(transport.timeoutMs, this.reportError);
    this.#session = new Session(transport, this.#outbox);
    this.#holds = new Holds(transport, this.#outbox, this.reportError);
    this.#limits = new Limits(transport, this.#outbox, this.reportError);
  }

  /** Verifies a request's credentials, and applies its route's policies and limits. */
  authorize(request: AuthorizeRequest): Promise<Decision>;
  /**
   * Runs `work` if the request is allowed, and settles the request afterwards. Concurrency limits,
   * queues and costs from the response need this form.
   */
  authorize<T>(
    request: AuthorizeRequest,
    work: (admission: Admission) => T,
  ): Promise<WithValue<Decision, Awaited<T>>>;
  async authorize(
    request: AuthorizeRequest,
    work?: (admission: Admission) => unknown,
  ): Promise<Decision> {
    if (!work) {
      const { decision } = await this.#session.authorize(request, false);
      if (decision.outcome === "unavailable") this.reportError(decision.cause);
      return decision;
    }
    const admission = await this.admit(request);
    if (!admission.allowed) return admission;
    try {
      const value = await work(admission);
      await admission.settle(request.signal?.aborted ? "cancelled" : "complete");
      return Object.assign(admission, { value });
    } catch (error) {
      await admission.settle(request.signal?.aborted ? "cancelled" : "failed");
      throw error;
    }
  }

  /** `authorize` for your own middleware. An allowed request keeps its slots until you `settle` it. */
  async admit(request: AuthorizeRequest): Promise<OpenAdmission | Denied | Unavailable> {
    const { decision, hold, delaySeconds } = await this.#session.authorize(request, true);
    if (decision.outcome === "unavailable") this.reportError(decision.cause);
    if (!decision.allowed) return decision;
    const admission = this.#holds.open(decision, hold);
    const { signal } = request;
    if (delaySeconds) await sleep(Math.ceil(delaySeconds * 1000), signal);
    if (signal?.aborted) {
      void admission.settle("not_started");
      signal.throwIfAborted();
    }
    return admission;
  }

  /** Spends hits of all the limits, or of none. */
  async check(limits: Limit | readonly Limit[], options: CheckOptions = {}): Promise<CheckResult> {
    return (await this.#limits.decide("check", limits, options)).result;
  }

  /** Returns what `check` would, and spends nothing. */
  async peek(limits: Limit | readonly Limit[], options: CheckOptions = {}): Promise<CheckResult> {
    return (await this.#limits.decide("peek", limits, options)).result;
  }

  /**
   * Holds hits or slots while `work` runs, and then charges the cost that it has set. Without a
   * cost, it charges the reserved hits, or nothing if `work` throws.
   */
  reserve<T>(
    limits: Limit | readonly Limit[],
    options: CheckOptions,
    work: (reservation: Reservation) => T,
  ): Promise<WithValue<CheckResult, Awaited<T>>> {
    return this.#limits.reserve(limits, options, work);
  }

  /** Waits for undelivered reports, and returns false if time runs out. Pass it to `waitUntil`. */
  flush(timeoutMs = FLUSH_TIMEOUT_MS): Promise<boolean> {
    return this.#outbox.flush(timeoutMs);
  }

  /** Flushes, and gives up on what is left. Call it after your server has stopped. */
  async close(timeoutMs = FLUSH_TIMEOUT_MS): Promise<void> {
    // Node closes a server before its last sockets, whose requests have yet to settle.
    await sleep(0);
    await sleep(0);
    if (!(await this.flush(timeoutMs))) this.#outbox.clear();
  }
}
