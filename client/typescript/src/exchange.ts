// One HTTP request, bounded in time and size. Retries are in transport.ts.

import { UnavailableError } from "./errors.js";
import type { ConnectionOptions } from "./types.js";

export type Fetch = NonNullable<ConnectionOptions["fetch"]>;

export interface Reply {
  status: number;
  headers: Headers;
  json: Record<string, unknown>;
}

interface Bounds {
  timeoutMs: number;
  bytesMax: number;
  signal: AbortSignal | undefined;
}

/** The codes of Node and Bun that prove that nothing was sent. */
const NOT_CONNECTED =
  /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT|ConnectionRefused)$/;

const utf8 = new TextDecoder();

/** Never rejects, and keeps the deadline even if a user's `fetch` ignores its signal. */
export function exchange(
  fetch: Fetch,
  url: string,
  init: RequestInit,
  { timeoutMs, bytesMax, signal }: Bounds,
): Promise<Reply | UnavailableError> {
  return new Promise((resolve) => {
    const controller = new AbortController();
    const finish = (result: Reply | UnavailableError) => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", stop);
      resolve(result);
    };
    const stop = () => {
      finish(failure("timeout", url, `did not respond within ${Math.ceil(timeoutMs)} ms`));
      controller.abort();
    };
    const timer = setTimeout(stop, Math.ceil(timeoutMs));
    signal?.addEventListener("abort", stop);
    send(fetch, url, { ...init, signal: controller.signal }, bytesMax).then(
      finish,
      (error: unknown) => finish(networkFailure(url, error)),
    );
  });
}

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

export function badResponse(url: string, status: number): UnavailableError {
  return failure("bad_response", url, `sent a response (status ${status}) that is not Tollgate's`);
}

async function send(fetch: Fetch, url: string, init: RequestInit, bytesMax: number) {
  const { status, headers, body } = await fetch(url, init);
  if (!body) return badResponse(url, status);
  const reader = body.getReader();
  const chunks = [];
  let size = 0;
  for (let read = await reader.read(); !read.done; read = await reader.read()) {
    size += read.value.length;
    if (size > bytesMax) {
      await reader.cancel();
      return failure("bad_response", url, `sent more than ${bytesMax} bytes`);
    }
    chunks.push(read.value);
  }
  const text = chunks.length === 1 ? utf8.decode(chunks[0]) : await new Blob(chunks).text();
  try {
    const json: unknown = JSON.parse(text);
    return isObject(json) ? { status, headers, json } : badResponse(url, status);
  } catch {
    return badResponse(url, status);
  }
}

function networkFailure(url: string, error: unknown): UnavailableError {
  const cause = isObject(error) && isObject(error.cause) ? error.cause : error;
  const { code, syscall, message } = isObject(cause) ? cause : {};
  const detail = typeof code === "string" ? ` (${code})` : "";
  // Deno has only a message.
  if (
    syscall === "connect" ||
    NOT_CONNECTED.test(String(code)) ||
    String(message).includes("tcp connect error")
  ) {
    return failure("unreachable", url, `accepts no connection${detail}`);
  }
  return failure("connection", url, `failed before its response ended${detail}`);
}

function failure(code: string, url: string, what: string): UnavailableError {
  return new UnavailableError(
    code,
    `${new URL(url).origin} ${what}; check the endpoint and \`tollgate status\``,
  );
}
