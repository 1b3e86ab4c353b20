// Reaches the requests of Node's servers, without an import that other runtimes lack.

import type { AsyncLocalStorage } from "node:async_hooks";
import type { subscribe } from "node:diagnostics_channel";
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from "node:http";
import { isNode } from "./runtime.js";

/** The start of a request, in any version of HTTP. */
export interface Head {
  url?: string | undefined;
  headers: IncomingHttpHeaders;
  headersDistinct?: Record<string, string[] | undefined>;
  rawHeaders?: string[] | undefined;
}

/** One of Node's servers or sockets. */
export interface Handle {
  server?: Handle | null;
  emit?: (name: string, ...args: unknown[]) => boolean;
  parser?: { incoming?: IncomingMessage | null } | null;
  _httpMessage?: ServerResponse | null;
}

interface Runtime {
  AsyncLocalStorage?: typeof AsyncLocalStorage;
  subscribe?: typeof subscribe;
  _cache?: Record<string, { exports?: Record<string, unknown> }>;
  process?: {
    getBuiltinModule?: (name: string) => Runtime | undefined;
    _getActiveHandles?: () => Handle[];
  };
}

const runtime = globalThis as Runtime;
// The Edge Runtime of Next.js has every function of `process`, and each throws.
const node = "EdgeRuntime" in runtime ? undefined : runtime.process;
const load = (name: string) => node?.getBuiltinModule?.(name);

export function newStorage<T>(): AsyncLocalStorage<T> | undefined {
  const Storage = runtime.AsyncLocalStorage ?? load("async_hooks")?.AsyncLocalStorage;
  return Storage && new Storage<T>();
}

/** Returns the exports of a CommonJS module that the process has loaded. */
export function findLoaded(file: string) {
  return Object.entries(load("module")?._cache ?? {}).find(([path]) => path.endsWith(file))?.[1]
    .exports;
}

/** Calls `listener` before the application gets an ordinary request of HTTP/1. */
export function onNodeRequest(listener: (request: IncomingMessage) => void): void {
  load("diagnostics_channel")?.subscribe?.("http.server.request.start", (message) => {
    listener((message as { request: IncomingMessage }).request);
  });
}

/** The same for upgrades and HTTP/2, which have no channel. */
export function onOtherRequest(listener: (head: Head) => void): void {
  const watched = new WeakSet<Handle>();
  const watch = ({ server }: Handle) => {
    if (!server?.emit || watched.has(server) || !("requestTimeout" in server || isHttp2(server)))
      return;
    watched.add(server);
    const emit = server.emit.bind(server);
    // A listener for `upgrade` would change which requests Node treats as one.
    server.emit = (name, ...args) => {
      if (name === "upgrade") listener(args[0] as Head);
      if (name === "stream") {
        const [, headers, , rawHeaders] = args as [unknown, Record<string, string>, 0, string[]?];
        listener({ url: headers[":path"], headers, rawHeaders });
      }
      return emit(name, ...args);
    };
  };
  activeHandles().forEach(watch);
  load("diagnostics_channel")?.subscribe?.("net.server.socket", (message) => {
    watch((message as { socket: Handle }).socket);
  });
}

export function activeHandles(): Handle[] {
  // The polyfill for Cloudflare Workers throws.
  return isNode() ? (node?._getActiveHandles?.() ?? []) : [];
}

export function isHttp2(handle: Handle): boolean {
  return /^Http2(Secure)?Server$/.test((handle.server ?? handle).constructor.name);
}

/** Every adapter copies one of these forms of the headers. */
export function addHeader(head: Head, name: string, value: string): void {
  head.headers[name] = value;
  if (head.headersDistinct) head.headersDistinct[name] = [value];
  head.rawHeaders?.push(name, value);
}

/** Sets or removes a header. In Deno and Cloudflare Workers, only a copy of a request allows that. */
export function trySetHeader({ headers }: Request, name: string, value?: string): boolean {
  try {
    if (value) headers.set(name, value);
    else headers.delete(name);
    return true;
  } catch {
    return false;
  }
}
