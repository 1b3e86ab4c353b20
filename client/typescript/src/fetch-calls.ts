// Finds out whether a call of a Fetch-style handler continues a request that is already protected.

import type { AsyncLocalStorage } from "node:async_hooks";
import type { Layer } from "./middleware.js";

/** One call of a protected handler. */
export interface Call {
  /** The call around this one, on the same request. */
  outer: Call | undefined;
  handler: unknown;
  method: string;
  url: URL;
  signal: AbortSignal;
  layers: Layer[];
  isRunning?: boolean;
  /** Whether the latest call inside this one has not reached its handler. Unset without a call. */
  isInnerRefused?: boolean;
}

interface Runtime {
  AsyncLocalStorage?: typeof AsyncLocalStorage;
  process?: { getBuiltinModule?: (name: string) => Runtime | undefined };
}

// An import would fail in a runtime or a bundler that lacks the module.
const runtime = globalThis as Runtime;
const hooks = runtime.AsyncLocalStorage
  ? runtime
  : runtime.process?.getBuiltinModule?.("async_hooks");
const context = hooks?.AsyncLocalStorage && new hooks.AsyncLocalStorage<Call>();
const calls = new WeakMap<Request, Call>();

export function beginCall(request: Request, url: URL, handler: unknown): Call {
  const { method } = request;
  let { signal } = request;
  let outer = calls.get(request);
  while (outer && !outer.isRunning) outer = outer.outer;
  // A pool or a queue may run other requests in this context, so it vouches for only one copy.
  const around = context?.getStore();
  if (around?.isRunning && around.method === method && !("isInnerRefused" in around)) {
    // A mount removes a prefix.
    const isMounted = url.pathname === "/" || around.url.pathname.endsWith(url.pathname);
    if (isMounted && around.url.search === url.search) outer ??= around;
  }
  // A request passes each handler once, so this is another one.
  for (let at = outer; at; at = at.outer) if (at.handler === handler) outer = undefined;
  if (outer) outer.isInnerRefused = true;
  if (outer && outer.signal !== signal) signal = AbortSignal.any([signal, outer.signal]);
  return { outer, handler, method, url, signal, layers: [...(outer?.layers ?? [])] };
}

export async function runCall<T>(call: Call, request: Request, work: () => T) {
  calls.set(request, call);
  call.isRunning = true;
  try {
    return await (context ? context.run(call, work) : work());
  } finally {
    call.isRunning = false;
  }
}
