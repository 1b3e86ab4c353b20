// HTTP calls with failover and retries within one deadline. Callers make them safe to repeat.

import { RejectedError, TollgateError, UnavailableError } from "./errors.js";
import { bypassNodeProxy, bypassProxy } from "./proxy.js";
import { environment, isNode, wait } from "./runtime.js";
import type { TollgateOptions } from "./types.js";

export type Json = Record<string, unknown>;

interface Call<T> {
  method?: string;
  /** Returns undefined if the reply is not this call's result, and an error to try again. */
  read: (json: Json, response: Response) => T | UnavailableError | undefined;
  /** Runs after each attempt that may have arrived, but has no result. */
  onDoubt?: () => void;
  /** By `performance.now()`. Default: the timeout from now. */
  deadline?: number;
  signal?: AbortSignal | undefined;
}

/** The defaults of each listener, by the prefix of its environment variables. */
const LISTENERS = {
  TOLLGATE: { url: "http://127.0.0.1:8080", timeoutMs: 2000, bytesMax: 1 << 20 },
  TOLLGATE_ADMIN: { url: "http://127.0.0.1:6070", timeoutMs: 10_000, bytesMax: 16 << 20 },
};
/** Sending a larger body may time out or be reset, which would fail open. */
const REQUEST_BYTES_MAX = 1 << 20;
/** The mean pause grows by this much with each round, up to a fraction of an election's length. */
const PAUSE_STEP_MS = 25;
const PAUSE_MAX_MS = 150;
/** A timer can fire a little early, and an attempt needs some time. */
const ATTEMPT_MIN_MS = 10;
/** The words of Node, Bun and Deno that prove that nothing was sent. */
const NOT_CONNECTED = /ECONNREFUSED|ENOTFOUND|EAI_AGAIN|ConnectionRefused|\bconnect (E|Timeout)/i;

const utf8 = new TextDecoder();

export class Transport {
  readonly timeoutMs: number;
  readonly #endpoints: string[];
  readonly #token: string;
  readonly #fetch: TollgateOptions["fetch"];
  readonly #redirects: RequestInit;
  /** The options that keep a call away from a proxy, by its endpoint. */
  readonly #direct = new Map<string, object>();
  readonly #bytesMax: number;
  #current = 0;

  constructor(options: TollgateOptions, listener: keyof typeof LISTENERS) {
    const { url, timeoutMs, bytesMax } = LISTENERS[listener];
    const endpoints = options.endpoints ?? environment(`${listener}_URL`) ?? url;
    this.#endpoints = (String(endpoints).match(/[^,\s]+/g) ?? [""]).map(parseEndpoint);
    this.#token = (options.token ?? environment(`${listener}_TOKEN`) ?? "").trim();
    this.#fetch = options.fetch;
    // Only these two values keep Node from copying each body. Cloudflare Workers reject them.
    const isNodes = !options.fetch && isNode();
    this.#redirects = isNodes ? { redirect: "error", window: null } : { redirect: "manual" };
    for (const endpoint of options.fetch ? [] : this.#endpoints)
      this.#direct.set(endpoint, bypassProxy(endpoint));
    this.#bytesMax = bytesMax;
    this.timeoutMs = options.timeoutMs ?? timeoutMs;
    // Longer timers overflow, and fire at once.
    if (!Number.isFinite(this.timeoutMs) || this.timeoutMs < 1 || this.timeoutMs >= 2 ** 31)
      throw new TypeError(`timeoutMs is ${this.timeoutMs}; give a number from 1 and below 2^31`);
    if (/[^!-~]/.test(this.#token))
      throw new TypeError("the token has a space or another invalid character; give it alone");
  }

  /** Equal for transports with the same nodes and token. It is secret. */
  identify(): string {
    return [this.#token, ...[...this.#endpoints].sort()].join(" ");
  }

  /** Returns failures as values, and throws the signal's reason. Each attempt encodes `body`. */
  async call<T>(path: string, body: object | null, call: Call<T>): Promise<T | TollgateError> {
    const { signal, deadline = performance.now() + this.timeoutMs } = call;
    const leftMs = () => deadline - performance.now();
    const count = this.#endpoints.length;
    // A frozen node must not take the whole deadline, but a slow cluster needs most of it.
    let shareMs = count > 1 ? leftMs() / 4 : Infinity;
    let index = this.#current;
    let refusals = 0;
    signal?.throwIfAborted();
    for (let attempt = 1; ; attempt++) {
      const endpoint = this.#endpoints[index] ?? "";
      const result = await this.#attempt(endpoint, path, body, call, Math.min(shareMs, leftMs()));
      if (!(result instanceof UnavailableError)) {
        if (attempt > 1) this.#current = index;
        return result;
      }
      signal?.throwIfAborted();
      if (result.code === "timeout") shareMs = Infinity;
      refusals = result.code === "unreachable" ? refusals + 1 : 0;
      if (refusals === 2 * count) return result;
      const next = (index + 1) % count;
      if (this.#current === index) this.#current = next;
      index = next;
      if (attempt % count === 0) {
        const meanMs = Math.min((attempt / count) * PAUSE_STEP_MS, PAUSE_MAX_MS);
        await wait(Math.min(meanMs * (0.5 + Math.random()), leftMs()), undefined, signal);
        signal?.throwIfAborted();
      }
      if (leftMs() < ATTEMPT_MIN_MS) return result;
    }
  }

  /** Makes a call whose result is any JSON object. */
  post(path: string, body: object): Promise<Json | TollgateError> {
    return this.call(path, body, { read: (json, { ok }) => (ok ? json : undefined) });
  }

  async #attempt<T>(
    endpoint: string,
    path: string,
    fields: object | null,
    call: Call<T>,
    timeoutMs: number,
  ) {
    const url = endpoint + path;
    const body = fields && encode(fields);
    // A character takes at most three bytes, so most bodies need no count.
    if (body && body.length * 3 > REQUEST_BYTES_MAX && new Blob([body]).size > REQUEST_BYTES_MAX)
      return new RejectedError("too_large", "the call has over 1 MiB; shorten its values", 413);
    const controller = new AbortController();
    const headers: Record<string, string> = { "content-type": "application/json" };
    headers["tollgate-timeout-ms"] = String(Math.floor(timeoutMs));
    if (this.#token) headers.authorization = `Bearer ${this.#token}`;
    const init = { method: call.method ?? "POST", headers, body, signal: controller.signal };
    if (!this.#fetch) Object.assign(init, this.#direct.get(endpoint), bypassNodeProxy());
    let error;
    try {
      // This keeps the deadline even if a user's `fetch` ignores its signal.
      const reply = await wait(timeoutMs, this.#send(url, init), call.signal);
      const result = reply?.json && call.read(reply.json, reply.response);
      if (result) return result;
      error = reply
        ? this.#readError(url, reply.response.status, reply.json)
        : failure("timeout", url, `did not respond within ${Math.ceil(timeoutMs)} ms`);
    } catch (thrown) {
      error = networkFailure(url, thrown);
    }
    controller.abort();
    if (error instanceof UnavailableError && error.code !== "unreachable") call.onDoubt?.();
    return error;
  }

  async #send(url: string, init: RequestInit) {
    const response = await (this.#fetch ?? fetch)(url, { ...init, ...this.#redirects });
    const reader = response.body?.getReader();
    const chunks = [];
    let size = 0;
    for (let read = await reader?.read(); read?.value; read = await reader?.read()) {
      size += read.value.length;
      if (size > this.#bytesMax) return { response };
      chunks.push(read.value);
    }
    const text = chunks.length === 1 ? utf8.decode(chunks[0]) : await new Blob(chunks).text();
    try {
      const json: unknown = JSON.parse(text, text.includes('_64"') ? widen : undefined);
      return isObject(json) ? { response, json } : { response };
    } catch {
      return { response };
    }
  }

  #readError(url: string, status: number, { error, message }: Json = {}): TollgateError {
    const isCode = typeof error === "string" && /^[a-z_]{1,64}$/.test(error);
    if (!isCode || typeof message !== "string" || status < 400)
      return failure("bad_response", url, `sent a response (${status}) that is not Tollgate's`);
    // A message quotes the value at fault, which may be a key in the place of its ID.
    let text = message.replace(/\btg\w*_[\w-]{16,}/g, "[secret]");
    if (this.#token) text = text.replaceAll(this.#token, "[secret]");
    if (status >= 500 || status === 429 || status === 408) return new UnavailableError(error, text);
    return new RejectedError(error, text, status);
  }
}

export function isObject(value: unknown): value is Json {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Replaces each half of a surrogate pair that stands alone, because UTF-8 cannot encode it. */
function encode(body: object): string {
  return JSON.stringify(body).replace(/\\(\\|ud...)/g, (text) =>
    text[1] === "u" ? "\ufffd" : text,
  );
}

/** These counts stop at 32 bits, and a second field then has the true number. */
function widen(this: Json, name: string, value: unknown): unknown {
  const isCount = typeof value === "number" && /^(remaining|limit|burst|number)$/.test(name);
  return isCount ? Math.max(value, Number(this[`${name}_64`] ?? value)) : value;
}

function networkFailure(url: string, error: unknown): UnavailableError {
  const cause = isObject(error) && isObject(error.cause) ? error.cause : error;
  if (String(cause).endsWith("unexpected redirect"))
    return failure("bad_response", url, "sent a redirect, which is not Tollgate's response");
  const code = isObject(cause) && typeof cause.code === "string" ? ` (${cause.code})` : "";
  return NOT_CONNECTED.test(code + String(cause))
    ? failure("unreachable", url, `accepts no connection${code}`)
    : failure("connection", url, `failed before its response ended${code}`);
}

function failure(code: string, url: string, what: string): UnavailableError {
  const message = `${new URL(url).origin} ${what}; check the endpoint and \`tollgate status\``;
  return new UnavailableError(code, message);
}

function parseEndpoint(text: string, index: number): string {
  if (/^https?:\/\/[^@?#]+$/i.test(text) && URL.canParse(text)) return text.replace(/\/$/, "");
  // The text may hold a password, so the message has only its position.
  throw new TypeError(`endpoint ${index + 1} is invalid; give a URL such as http://127.0.0.1:8080`);
}
