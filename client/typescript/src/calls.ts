// Finds out whether a protected handler continues a request that is already protected, also between
// Express and Fetch-style handlers.

import type { AsyncLocalStorage } from "node:async_hooks";
import type { IncomingMessage } from "node:http";
import { CALL_HEADER, type Layer } from "./middleware.js";
import { anySignal } from "./runtime.js";
import { addHeader, newStorage, onNodeRequest, trySetHeader } from "./servers.js";
import { hasPathOf, type Line, parseTarget, queryOf } from "./targets.js";

type Incoming = IncomingMessage & Line;

/** One call of a protected Fetch-style handler, or a request's way through Express. */
export interface Call {
  /** The call around this one, on the same request. */
  outer?: Call | undefined;
  handler?: unknown;
  line: Line;
  /** Node's request, if it is known. */
  incoming?: Incoming | undefined;
  /** The target as sent, if a mount has shortened that of `line`. */
  otherPath?: string | undefined;
  /** The marks of what the middleware of Next.js has counted. */
  counted?: string | undefined;
  served?: Promise<Response>;
  signal: AbortSignal;
  layers: Layer[];
  isRunning?: boolean;
  /** Whether the protected handler of another path has made the request. */
  isSubrequest?: boolean;
  /** Whether the handler has left its response to code that writes to Node's. */
  isDetached?: boolean;
  /** Whether the latest call inside this one has not reached its handler. Unset without a call. */
  isInnerRefused?: boolean;
  onInnerEnd?: () => void;
}

interface Shared {
  /** The calls that a header names, by a random ID. */
  running: Map<string, WeakRef<Call>>;
  /** The innermost Fetch-style call on each of Node's requests. */
  around: WeakMap<IncomingMessage, Call>;
  /** Exists once Fetch-style handlers are in use, because it can slow every promise. */
  context?: AsyncLocalStorage<{ call?: Call; incoming?: Incoming | undefined }> | undefined;
  hasFetchHandlers?: boolean;
  hasExpress?: boolean;
}

// A bundler gives the handlers of Next.js another copy of this module than the Express around them.
const SHARED = Symbol.for("tollgate.calls");
const runtime = globalThis as Record<symbol, Shared | undefined>;
const shared: Shared = (runtime[SHARED] ??= { running: new Map(), around: new WeakMap() });
const calls = new WeakMap<Request, Call>();
let collected: FinalizationRegistry<string> | undefined;

/** Starts to follow the requests of Node's servers and of Express. */
export function expectFetchHandlers(): void {
  if (shared.hasFetchHandlers) return;
  shared.hasFetchHandlers = true;
  for (const id of shared.running.keys()) addCallHeader(id);
  shared.context = newStorage();
  onNodeRequest((incoming) => shared.context?.enterWith({ incoming }));
}

/** Lets Express find the Fetch-style calls around it. */
export function expectExpress(): void {
  shared.hasExpress = true;
}

/** Lets Fetch-style handlers find a request of Express, until the returned function is called. */
export function shareCall(call: Call) {
  const id = crypto.randomUUID();
  shared.running.set(id, new WeakRef(call));
  if (shared.hasFetchHandlers) addCallHeader(id);
  collected ??= new FinalizationRegistry((id) => shared.running.delete(id));
  // A request whose client has left can still reach a handler, for as long as anything refers to it.
  return () => (call.signal.aborted ? collected?.register(call, id) : shared.running.delete(id));
}

/** A callback from a pool loses its context, but not its request's headers. */
function addCallHeader(id: string): void {
  const request = shared.running.get(id)?.deref()?.incoming;
  if (request) addHeader(request, CALL_HEADER, id);
}

/** Returns the Fetch-style call that has passed a request on to Express. */
export function findAroundExpress(request: Incoming): Call | undefined {
  const named = findByHeader(request, request.headers[CALL_HEADER]);
  const outer = innermostRunning(shared.around.get(request));
  return outer ?? (named?.handler ? named : findInContext(request));
}

export function beginCall(request: Request, handler: unknown, args: unknown[]): Call {
  let { signal } = request;
  const named = findByHeader(request, request.headers.get(CALL_HEADER));
  let outer = innermostRunning(calls.get(request));
  outer ??= named && !named.handler ? named : findInContext(request);
  // A request passes each handler once, so this is another one.
  for (let at = outer; at; at = at.outer) if (at.handler === handler) outer = undefined;
  if (outer) outer.isInnerRefused = true;
  if (outer && outer.signal !== signal) signal = anySignal([signal, outer.signal]);
  // Hono's Node server passes `incoming`, and other adapters `req` or the message itself.
  const passed = args.flatMap((arg) => {
    const { incoming, req } = Object(arg) as { incoming?: unknown; req?: unknown };
    return [incoming, req, arg];
  });
  const incoming = [...passed, outer?.incoming, shared.context?.getStore()?.incoming]
    .filter((at): at is Incoming => "rawHeaders" in (Object(at) as object))
    .find((at) => hasPathOf(at, request));
  const caller = shared.context?.getStore()?.call;
  const isSubrequest = outer
    ? outer.isSubrequest === true
    : caller !== undefined &&
      parseTarget(caller.line.url ?? "").pathname !== parseTarget(request.url).pathname;
  const layers = [...(outer?.layers ?? [])];
  return { outer, handler, line: request, incoming, signal, layers, isSubrequest };
}

export async function runCall<T>(call: Call, request: Request, work: () => T) {
  const { context, around } = shared;
  calls.set(request, call);
  // A subrequest may resemble Node's request too.
  const first = call.incoming && innermostRunning(around.get(call.incoming));
  if (call.incoming && (!first || first === call.outer)) around.set(call.incoming, call);
  // An adapter may give Express a request of its own.
  const id = shared.hasExpress ? crypto.randomUUID() : "";
  if (id && trySetHeader(request, CALL_HEADER, id)) shared.running.set(id, new WeakRef(call));
  call.isRunning = true;
  try {
    return await (context ? context.run({ ...context.getStore(), call }, work) : work());
  } finally {
    call.isRunning = call.isDetached === true;
    shared.running.delete(id);
  }
}

function innermostRunning(call: Call | undefined): Call | undefined {
  while (call && !call.isRunning) call = call.outer;
  return call;
}

/** Ignores the query, because adapters rewrite it, and a client could part two calls with one. */
function findByHeader(line: Line, header: unknown): Call | undefined {
  // The client may have sent that header too.
  const id = typeof header === "string" ? header.split(", ").at(-1) : undefined;
  const call = shared.running.get(id ?? "")?.deref();
  return call && isUnclaimed(call) && hasPathOf(call.line, line) ? call : undefined;
}

/** Returns the running call that `line` is the first copy of. */
function findInContext(line: Line): Call | undefined {
  const call = shared.context?.getStore()?.call;
  if (!call || !isUnclaimed(call) || !hasPathOf(call.line, line)) return undefined;
  return queryOf(call.line) === queryOf(line) ? call : undefined;
}

/** A pool or a queue may run other requests in a call's context, so it vouches for only one copy. */
function isUnclaimed(call: Call): boolean {
  return call.isRunning === true && !("isInnerRefused" in call);
}
