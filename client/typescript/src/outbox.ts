// Repeats settlements, commits and abandons until Tollgate takes them.
//
// Workers drop the timers and promises of a request that has ended. So each mark of work in
// progress is a time that expires, and a later request takes that work over.

import { type OnError, RejectedError, TollgateError } from "./errors.js";
import { sleep, unref, waitAtMost } from "./runtime.js";

/** A report that is safe to repeat. */
interface Job {
  send: () => Promise<unknown>;
  /** Runs when the job leaves the outbox, delivered or not. */
  onEnd?: () => void;
}

/** Bounds the memory of a long outage. */
const JOBS_MAX = 10_000;
/** Spares a node that has just recovered. */
const PARALLEL_RETRIES = 16;
const RETRY_PAUSE_MS = 250;
const FLUSH_POLL_MS = 10;
/** A healthy cluster settles much sooner, even on a busy machine. */
const SETTLING_MAX_MS = 500;

export class Outbox {
  /** Each job, and the time until which an attempt at it may be running. */
  readonly #jobs = new Map<Job, number>();
  /** First attempts in flight, and the time until which new calls wait for them. */
  readonly #settling = new Map<Promise<unknown>, number>();
  readonly #timeoutMs: number;
  readonly #onError: OnError;
  #retryingUntil = 0;

  constructor(timeoutMs: number, onError: OnError) {
    this.#timeoutMs = timeoutMs;
    this.#onError = onError;
  }

  /** Resolves after the first attempt, whatever its result. */
  async send(job: Job): Promise<void> {
    const attempt = this.#attempt(job);
    this.#settling.set(attempt, performance.now() + Math.min(this.#timeoutMs / 4, SETTLING_MAX_MS));
    await attempt;
    this.#settling.delete(attempt);
    this.#schedule(RETRY_PAUSE_MS);
  }

  /** Leaves the job to the background. */
  enqueue(job: Job): void {
    this.#keep(job);
    this.#schedule(0);
  }

  /** Waits briefly for settlements in flight, so that a client's next request finds its slot free. */
  settled(): Promise<void> | undefined {
    if (this.#settling.size === 0) return undefined;
    const now = performance.now();
    let waitMs = 0;
    for (const [attempt, until] of this.#settling) {
      if (until > now) waitMs = until - now;
      else this.#settling.delete(attempt);
    }
    return waitAtMost(waitMs, Promise.all(this.#settling.keys()));
  }

  /** Waits for the present jobs, and returns whether all have ended. */
  async flush(timeoutMs: number): Promise<boolean> {
    const deadline = performance.now() + timeoutMs;
    for (const job of [...this.#jobs.keys()]) {
      while (this.#jobs.has(job)) {
        if (performance.now() >= deadline) return false;
        this.#schedule(0);
        await sleep(FLUSH_POLL_MS);
      }
    }
    return true;
  }

  /** Gives up on all jobs. */
  clear(): void {
    const message = `closed with ${this.#jobs.size} undelivered reports; their holds will expire, and their estimates stay charged`;
    for (const job of this.#jobs.keys()) this.#remove(job);
    this.#onError(new TollgateError("reports_dropped", message));
  }

  #schedule(pauseMs: number): void {
    if (this.#jobs.size === 0 || performance.now() < this.#retryingUntil) return;
    this.#retryingUntil = this.#attemptEnd() + pauseMs;
    unref(setTimeout(() => void this.#retry(), pauseMs));
  }

  async #retry(): Promise<void> {
    const now = performance.now();
    const attempts = [];
    for (const [job, busyUntil] of this.#jobs) {
      if (busyUntil <= now) attempts.push(this.#attempt(job));
      if (attempts.length === PARALLEL_RETRIES) break;
    }
    const ended = await Promise.all(attempts);
    this.#retryingUntil = 0;
    this.#schedule(ended.includes(true) ? 0 : RETRY_PAUSE_MS);
  }

  /** Returns whether the job has ended. */
  async #attempt(job: Job): Promise<boolean> {
    const isFirst = !this.#jobs.has(job);
    this.#jobs.set(job, this.#attemptEnd());
    try {
      await job.send();
    } catch (error) {
      if (error instanceof TollgateError) {
        const isRejected = error instanceof RejectedError;
        if (isFirst || isRejected) this.#onError(error);
        if (!(isRejected && (error.status === 400 || error.code === "unknown_reservation"))) {
          // It moves to the back, so that a job that always fails blocks no other.
          if (this.#jobs.delete(job)) this.#keep(job);
          return false;
        }
      }
    }
    this.#remove(job);
    return true;
  }

  #attemptEnd(): number {
    return performance.now() + this.#timeoutMs + RETRY_PAUSE_MS;
  }

  #keep(job: Job): void {
    this.#jobs.set(job, 0);
    if (this.#jobs.size <= JOBS_MAX) return;
    this.#remove(job);
    const message = `dropped a report, because ${JOBS_MAX} are undelivered; check \`tollgate status\``;
    this.#onError(new TollgateError("reports_dropped", message));
  }

  #remove(job: Job): void {
    this.#jobs.delete(job);
    job.onEnd?.();
  }
}
