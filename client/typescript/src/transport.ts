// Failover and retries within one deadline. Callers make their requests safe to repeat.

import { RejectedError, UnavailableError } from "./errors.js";
import { badResponse, exchange, type Fetch, type Reply } from "./exchange.js";
import { sleep } from "./runtime.js";
import type { ConnectionOptions } from "./types.js";

export interface Call<T> {
  method?: string;
  path: string;
  /** Returns the JSON of the next attempt. */
  body: () => string | null;
  /** Returns undefined if the reply is not this call's result, and an error to try again. */
  read: (reply: Reply) => T | UnavailableError | undefined;
  /** Runs after each attempt that may have arrived, but has no result. */
  onDoubt?: () => void;
  /** The start of the deadline, by `performance.now()`. Default: now. */
  startedAt?: number;
  /** The time after which Tollgate would count a retry again. */
  retryForMs?: number;
  signal?: AbortSignal | undefined;
}

interface Defaults {
  endpoints: string;
  token: string | undefined;
  timeoutMs: number;
  bytesMax: number;
}

/** The mean pause grows by this much with each round, up to a fraction of an election's length. */
const PAUSE_STEP_MS = 25;
const PAUSE_MAX_MS = 150;
/** Longer timers overflow, and fire at once. */
const TIMEOUT_MAX_MS = 2 ** 31 - 1;

export class Transport {
  readonly timeoutMs: number;
  readonly #endpoints: string[];
  readonly #headers: Record<string, string> = { "content-type": "application/json" };
  readonly #token: string | undefined;
  readonly #fetch: Fetch | undefined;
  readonly #bytesMax: number;
  #current = 0;

  constructor(options: ConnectionOptions, defaults: Defaults) {
    const endpoints = options.endpoints ?? defaults.endpoints;
    const list = typeof endpoints === "string" ? endpoints.split(",") : endpoints;
    this.#endpoints = list.filter((text) => text.trim()).map(parseEndpoint);
    if (this.#endpoints.length === 0) throw new TypeError("endpoints is empty; give a node's URL");
    this.timeoutMs = options.timeoutMs ?? defaults.timeoutMs;
    if (!Number.isFinite(this.timeoutMs) || this.timeoutMs < 1 || this.timeoutMs > TIMEOUT_MAX_MS) {
      throw new TypeError(
        `timeoutMs is ${this.timeoutMs}; give a number from 1 to ${TIMEOUT_MAX_MS}`,
      );
    }
    this.#token = (options.token ?? defaults.token)?.trim();
    if (this.#token) {
      if (/[^!-~]/.test(this.#token)) {
        throw new TypeError("the token has a space or another invalid character; give it alone");
      }
      this.#headers.authorization = `Bearer ${this.#token}`;
    }
    this.#fetch = options.fetch;
    this.#bytesMax = defaults.bytesMax;
  }

  /** Returns an outage as a value. Throws a `RejectedError`, or the signal's reason. */
  async call<T>(call: Call<T>): Promise<T | UnavailableError> {
    const { signal, method = "POST", startedAt = performance.now() } = call;
    const count = this.#endpoints.length;
    const retryForMs = Math.min(this.timeoutMs, call.retryForMs ?? Infinity);
    // A frozen node must not take the whole deadline, but a slow cluster needs most of it.
    let shareMs = count > 1 ? retryForMs / 4 : Infinity;
    let index = this.#current;
    let refusals = 0;
    signal?.throwIfAborted();
    for (let attempt = 1; ; attempt++) {
      const url = (this.#endpoints[index] ?? "") + call.path;
      const timeoutMs = Math.max(
        1,
        Math.min(shareMs, startedAt + this.timeoutMs - performance.now()),
      );
      const init: RequestInit = {
        method,
        headers: this.#headers,
        body: call.body(),
        redirect: "manual",
      };
      const bounds = { timeoutMs, bytesMax: this.#bytesMax, signal };
      const reply = await exchange(this.#fetch ?? fetch, url, init, bounds);
      let result = reply instanceof UnavailableError ? undefined : call.read(reply);
      if (result === undefined) {
        const error = reply instanceof UnavailableError ? reply : this.#readError(url, reply);
        if (error instanceof RejectedError) throw error;
        if (error.code !== "unreachable") call.onDoubt?.();
        result = error;
      }
      if (!(result instanceof UnavailableError)) {
        if (attempt > 1) this.#current = index;
        return result;
      }
      signal?.throwIfAborted();
      if (result.code === "timeout") shareMs = Infinity;
      refusals = result.code === "unreachable" ? refusals + 1 : 0;
      const next = (index + 1) % count;
      if (this.#current === index) this.#current = next;
      index = next;

      const pauseMs = attempt % count === 0 ? pauseAfter(attempt / count) : 0;
      // A timer can fire a little early, and an attempt needs some time.
      const lastStart = startedAt + retryForMs * 0.98;
      if (refusals === 2 * count || performance.now() + pauseMs >= lastStart) return result;
      if (pauseMs > 0) await sleep(pauseMs, signal);
      signal?.throwIfAborted();
      if (performance.now() >= lastStart) return result;
    }
  }

  /** Makes a call whose result is any JSON object, and also throws outages. */
  async post(path: string, body: object): Promise<Reply["json"]> {
    const result = await this.call({
      path,
      body: () => JSON.stringify(body),
      read: ({ status, json }) => (status === 200 ? json : undefined),
    });
    if (result instanceof UnavailableError) throw result;
    return result;
  }

  #readError(url: string, { status, json: { error, message } }: Reply) {
    const isTollgates =
      typeof error === "string" && /^[a-z_]{1,64}$/.test(error) && typeof message === "string";
    if (!isTollgates || status < 400) return badResponse(url, status);
    // A message quotes the value at fault, which may be a key in the place of its ID.
    let text = message.replace(/\btg\w*_[\w-]{16,}/g, "[secret]");
    if (this.#token) text = text.replaceAll(this.#token, "[secret]");
    if (status >= 500 || status === 429 || status === 408) return new UnavailableError(error, text);
    return new RejectedError(error, text, status);
  }
}

function pauseAfter(rounds: number): number {
  return Math.min(rounds * PAUSE_STEP_MS, PAUSE_MAX_MS) * (0.5 + Math.random());
}

function parseEndpoint(text: string, index: number): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (!url || !/^https?:$/.test(url.protocol) || url.username || url.password || url.search) {
    // The text may hold a password, so the message has only its position.
    throw new TypeError(
      `endpoint ${index + 1} is invalid; give a URL such as http://127.0.0.1:8080, without credentials or a query`,
    );
  }
  return url.origin + url.pathname.replace(/\/$/, "");
}
