// Finds out whether a protected handler continues a request that is already protected, also between
// Express and Fetch-style handlers, and which path a mount has shortened.

import type { AsyncLocalStorage } from "node:async_hooks";
import type { subscribe } from "node:diagnostics_channel";
import type { IncomingMessage } from "node:http";
import { CALL_HEADER, type Layer, withoutOrigin } from "./middleware.js";

/** Express keeps the target as sent in `originalUrl`. */
export interface Line {
  method?: string | undefined;
  url?: string | undefined;
  originalUrl?: string;
}

/** One call of a protected Fetch-style handler, or a request's way through Express. */
export interface Call {
  /** The call around this one, on the same request. */
  outer?: Call | undefined;
  handler?: unknown;
  line: Line;
  signal: AbortSignal;
  layers: Layer[];
  isRunning?: boolean;
  /** Whether the latest call inside this one has not reached its handler. Unset without a call. */
  isInnerRefused?: boolean;
  onInnerEnd?: () => void;
}

interface Runtime {
  AsyncLocalStorage?: typeof AsyncLocalStorage;
  subscribe?: typeof subscribe;
  process?: { getBuiltinModule?: (name: string) => Runtime | undefined };
}

interface Shared {
  /** The requests in Express, by a random ID. */
  running: Map<string, WeakRef<Call & { line: IncomingMessage }>>;
  /** Exists once Fetch-style handlers are in use, because it slows every promise in Node 20. */
  context?: AsyncLocalStorage<{ call?: Call; incoming?: Line | undefined }> | undefined;
  hasFetchHandlers?: boolean;
}

// A bundler gives the handlers of Next.js another copy of this module than the Express around them.
const SHARED = Symbol.for("tollgate.calls");
const runtime = globalThis as Runtime & Record<symbol, Shared | undefined>;
const shared: Shared = (runtime[SHARED] ??= { running: new Map() });
const calls = new WeakMap<Request, Call>();
let collected: FinalizationRegistry<string> | undefined;

/** Starts to follow the requests of Node's servers and of Express. */
export function expectFetchHandlers(): void {
  if (shared.hasFetchHandlers) return;
  shared.hasFetchHandlers = true;
  for (const id of shared.running.keys()) addCallHeader(id);
  // An import would fail in a runtime or a bundler that lacks the module.
  const load = (name: string) => runtime.process?.getBuiltinModule?.(name);
  const Storage = runtime.AsyncLocalStorage ?? load("async_hooks")?.AsyncLocalStorage;
  shared.context = Storage && new Storage();
  load("diagnostics_channel")?.subscribe?.("http.server.request.start", (message) =>
    shared.context?.enterWith({ incoming: (message as { request: Line }).request }),
  );
}

/** Lets Fetch-style handlers find a request of Express, until the returned function is called. */
export function shareCall(call: Call & { line: IncomingMessage }) {
  const id = crypto.randomUUID();
  shared.running.set(id, new WeakRef(call));
  if (shared.hasFetchHandlers) addCallHeader(id);
  collected ??= new FinalizationRegistry((id) => shared.running.delete(id));
  // A request whose client has left can still reach a handler, for as long as anything refers to it.
  return () => (call.signal.aborted ? collected?.register(call, id) : shared.running.delete(id));
}

/** A callback from a pool loses its context, but every adapter copies one form of the headers. */
function addCallHeader(id: string): void {
  const request = shared.running.get(id)?.deref()?.line;
  if (!request) return;
  request.headers[CALL_HEADER] = id;
  if ("headersDistinct" in request) request.headersDistinct[CALL_HEADER] = [id];
  request.rawHeaders.push(CALL_HEADER, id);
}

/** Returns the running call that `line` is the first copy of. */
export function findOuter(line: Line, id?: string): Call | undefined {
  // A pool or a queue may run other requests in this context, so it vouches for only one copy.
  return [shared.context?.getStore()?.call, shared.running.get(id ?? "")?.deref()].find(
    (at) => at?.isRunning && !("isInnerRefused" in at) && isSameRequest(at.line, line),
  );
}

export function beginCall(request: Request, handler: unknown): Call {
  let { signal } = request;
  let outer = calls.get(request);
  while (outer && !outer.isRunning) outer = outer.outer;
  // The client may have sent that header too.
  outer ??= findOuter(request, request.headers.get(CALL_HEADER)?.split(", ").at(-1));
  // A request passes each handler once, so this is another one.
  for (let at = outer; at; at = at.outer) if (at.handler === handler) outer = undefined;
  if (outer) outer.isInnerRefused = true;
  if (outer && outer.signal !== signal) signal = AbortSignal.any([signal, outer.signal]);
  return { outer, handler, line: request, signal, layers: [...(outer?.layers ?? [])] };
}

export async function runCall<T>(call: Call, request: Request, work: () => T) {
  const { context } = shared;
  calls.set(request, call);
  call.isRunning = true;
  try {
    return await (context ? context.run({ ...context.getStore(), call }, work) : work());
  } finally {
    call.isRunning = false;
  }
}

/** Returns the target as sent, if an outer call, Node or the platform's arguments show it. */
export function sentTarget(call: Call, args: unknown[]): string | undefined {
  let first = call;
  while (first.outer) first = first.outer;
  // Hono's Node server passes `incoming`, and other adapters `req` or the message itself.
  const passed = args.flatMap((arg) => {
    const { incoming, req } = Object(arg) as { incoming?: unknown; req?: unknown };
    return [incoming, req, arg].filter((at): at is Line => "rawHeaders" in Object(at));
  });
  const lines = [...passed, shared.context?.getStore()?.incoming, call.outer && first.line];
  const sent = lines.find((at) => at && isSameRequest(at, call.line));
  return sent && (sent.originalUrl ?? sent.url);
}

/** Whether `copy` has the method, the query and the path of `sent`, maybe without a prefix. */
function isSameRequest(sent: Line, copy: Line): boolean {
  if (sent.method !== copy.method) return false;
  if (withoutOrigin(sent.url ?? "") === withoutOrigin(copy.url ?? "")) return true;
  const rest = canonical(copy.url);
  return [sent.originalUrl, sent.url].some((target) => {
    const whole = target === undefined ? undefined : canonical(target);
    return whole?.search === rest.search && whole.path.endsWith(rest.path);
  });
}

/** Routers decode a path and drop its slashes, which must not hide a mount. */
function canonical(target = "/") {
  const url = parseTarget(target);
  const decode = (_: string, hex: string) => String.fromCharCode(parseInt(hex, 16));
  const path = url.pathname.replace(/%(?:25)*([\da-f]{2})/gi, decode).replace(/[/\\]+/g, "/");
  return { path: path.replace(/\/$/, "").toLowerCase(), search: url.search };
}

/** Reads a target as an adapter does for its `Request`. */
export function parseTarget(target: string): URL {
  return new URL(`http://localhost/${withoutOrigin(target).replace(/^\//, "")}`);
}
