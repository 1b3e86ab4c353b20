// Reaches the requests of Node's servers, without an import that other runtimes lack.

import type { AsyncLocalStorage } from "node:async_hooks";
import type { subscribe } from "node:diagnostics_channel";
import type { IncomingMessage } from "node:http";
import { CALL_HEADER } from "./middleware.js";

interface Runtime {
  AsyncLocalStorage?: typeof AsyncLocalStorage;
  subscribe?: typeof subscribe;
  process?: { getBuiltinModule?: (name: string) => Runtime | undefined };
}

const runtime = globalThis as Runtime;
const load = (name: string) => runtime.process?.getBuiltinModule?.(name);

export function newStorage<T>(): AsyncLocalStorage<T> | undefined {
  const Storage = runtime.AsyncLocalStorage ?? load("async_hooks")?.AsyncLocalStorage;
  return Storage && new Storage<T>();
}

/** Calls `listener` before the application gets a request of HTTP/1. */
export function onNodeRequest(listener: (request: IncomingMessage) => void): void {
  load("diagnostics_channel")?.subscribe?.("http.server.request.start", (message) => {
    listener((message as { request: IncomingMessage }).request);
  });
}

/** Every adapter copies one of these forms of the headers. */
export function addHeader(request: IncomingMessage, name: string, value: string): void {
  request.headers[name] = value;
  if ("headersDistinct" in request) request.headersDistinct[name] = [value];
  if ("rawHeaders" in request) request.rawHeaders.push(name, value);
}

/** Sets or removes the header. In Deno and Cloudflare Workers, only a copy of a request allows that. */
export function setCallHeader({ headers }: Request, id?: string): boolean {
  try {
    if (id) headers.set(CALL_HEADER, id);
    else headers.delete(CALL_HEADER);
    return true;
  } catch {
    return false;
  }
}
