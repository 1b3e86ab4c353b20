// Repeats settlements, commits and abandons until Tollgate takes them.

import { type OnError, RejectedError, TollgateError } from "./errors.js";
import { unref, wait } from "./runtime.js";
import type { Transport } from "./transport.js";

/** A call that is safe to repeat. */
interface Job {
  path: string;
  body: object;
  /** Runs when the job is delivered or dropped. */
  onEnd?: () => void;
}

/** Bounds the memory of a long outage. */
const JOBS_MAX = 10_000;
/** Spares a node that has just recovered. */
const PARALLEL_RETRIES = 32;
const RETRY_PAUSE_MS = 250;
/** A healthy cluster settles much sooner, even on a busy machine. */
const SETTLING_MAX_MS = 500;

export class Outbox {
  readonly #queue = new Set<Job>();
  readonly #firstAttempts = new Set<Promise<unknown>>();
  #isRetrying = false;
  #isClosed = false;

  constructor(
    readonly transport: Transport,
    readonly onError: OnError,
  ) {}

  get size(): number {
    return this.#queue.size + this.#firstAttempts.size;
  }

  /** Resolves after the first attempt, whatever its result. */
  async send(job: Job): Promise<void> {
    const attempt = this.#deliver(job);
    this.#firstAttempts.add(attempt);
    if (!(await attempt)) this.enqueue(job);
    this.#firstAttempts.delete(attempt);
  }

  /** Leaves the job to the background. */
  enqueue(job: Job): void {
    if (this.#isClosed) return;
    if (this.#queue.size < JOBS_MAX) {
      this.#queue.add(job);
      if (!this.#isRetrying) void this.#retry();
    } else {
      job.onEnd?.();
      const message = `dropped a report, because ${JOBS_MAX} wait; check \`tollgate status\``;
      this.onError(new TollgateError("reports_dropped", message));
    }
  }

  /** Waits briefly for settlements in flight, so that a client's next request finds its slot free. */
  async settled(): Promise<void> {
    const waitMs = Math.min(this.transport.timeoutMs / 4, SETTLING_MAX_MS);
    if (this.#firstAttempts.size > 0) await wait(waitMs, Promise.all(this.#firstAttempts));
  }

  /** Gives up on all repeats. */
  close(): void {
    this.#isClosed = true;
    const message = `closed with ${this.size} undelivered reports; their estimates stay charged`;
    this.onError(new TollgateError("reports_dropped", message));
    this.#queue.clear();
  }

  async #retry(): Promise<void> {
    this.#isRetrying = true;
    while (this.#queue.size > 0) {
      const attempts = [...this.#queue].slice(0, PARALLEL_RETRIES).map(async (job) => {
        const hasEnded = await this.#deliver(job);
        // It moves to the back, so that a job that always fails blocks no other.
        if (this.#queue.delete(job) && !hasEnded) this.#queue.add(job);
        return hasEnded;
      });
      if (!(await Promise.all(attempts)).includes(true))
        await new Promise((resolve) => unref(setTimeout(resolve, RETRY_PAUSE_MS)));
    }
    this.#isRetrying = false;
  }

  /** Returns whether the job has ended. */
  async #deliver(job: Job): Promise<boolean> {
    const result = await this.transport.post(job.path, job.body);
    if (result instanceof TollgateError) {
      const isRejected = result instanceof RejectedError;
      if (isRejected || !this.#queue.has(job)) this.onError(result);
      const isFinal =
        isRejected && (result.status === 400 || result.code === "unknown_reservation");
      if (!isFinal) return false;
    }
    job.onEnd?.();
    return true;
  }
}
