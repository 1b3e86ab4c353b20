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

type Incoming = IncomingMessage & Line;

/** One call of a protected Fetch-style handler, or a request's way through Express. */
export interface Call {
  /** The call around this one, on the same request. */
  outer?: Call | undefined;
  handler?: unknown;
  line: Line;
  /** Node's request, if it is known. */
  incoming?: Incoming | undefined;
  served?: Promise<Response>;
  signal: AbortSignal;
  layers: Layer[];
  isRunning?: boolean;
  /** Whether the handler has left its response to code that writes to Node's. */
  isDetached?: boolean;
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
  /** The calls that a header names, by a random ID. */
  running: Map<string, WeakRef<Call>>;
  /** The innermost Fetch-style call on each of Node's requests. */
  around: WeakMap<IncomingMessage, Call>;
  /** Exists once Fetch-style handlers are in use, because it slows every promise in Node 20. */
  context?: AsyncLocalStorage<{ call?: Call; incoming?: Incoming | undefined }> | undefined;
  hasFetchHandlers?: boolean;
  hasExpress?: boolean;
}

// A bundler gives the handlers of Next.js another copy of this module than the Express around them.
const SHARED = Symbol.for("tollgate.calls");
const runtime = globalThis as Runtime & Record<symbol, Shared | undefined>;
const shared: Shared = (runtime[SHARED] ??= { running: new Map(), around: new WeakMap() });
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
    shared.context?.enterWith({ incoming: (message as { request: Incoming }).request }),
  );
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

/** A callback from a pool loses its context, but every adapter copies one form of the headers. */
function addCallHeader(id: string): void {
  const request = shared.running.get(id)?.deref()?.incoming;
  if (!request) return;
  request.headers[CALL_HEADER] = id;
  if ("headersDistinct" in request) request.headersDistinct[CALL_HEADER] = [id];
  if ("rawHeaders" in request) request.rawHeaders.push(CALL_HEADER, id);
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
  if (outer && outer.signal !== signal) signal = AbortSignal.any([signal, outer.signal]);
  // Hono's Node server passes `incoming`, and other adapters `req` or the message itself.
  const passed = args.flatMap((arg) => {
    const { incoming, req } = Object(arg) as { incoming?: unknown; req?: unknown };
    return [incoming, req, arg];
  });
  const incoming = [...passed, outer?.incoming, shared.context?.getStore()?.incoming]
    .filter((at): at is Incoming => "rawHeaders" in Object(at))
    .find((at) => hasPathOf(at, request));
  return { outer, handler, line: request, incoming, signal, layers: [...(outer?.layers ?? [])] };
}

export async function runCall<T>(call: Call, request: Request, work: () => T) {
  const { context, around } = shared;
  calls.set(request, call);
  // A subrequest may resemble Node's request too.
  const first = call.incoming && innermostRunning(around.get(call.incoming));
  if (call.incoming && (!first || first === call.outer)) around.set(call.incoming, call);
  // An adapter may give Express a request of its own.
  const id = shared.hasExpress ? crypto.randomUUID() : "";
  if (id && setCallHeader(request, id)) shared.running.set(id, new WeakRef(call));
  call.isRunning = true;
  try {
    return await (context ? context.run({ ...context.getStore(), call }, work) : work());
  } finally {
    call.isRunning = call.isDetached === true;
    shared.running.delete(id);
  }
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

/** Returns the target as sent, if Node's request or an outer call shows it. */
export function sentTarget({ incoming, outer }: Call): string | undefined {
  while (outer?.outer) outer = outer.outer;
  const line = incoming ?? outer?.line;
  return line?.originalUrl ?? line?.url;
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

/** Whether `copy` has the method and the path of `sent`, maybe without a prefix. */
function hasPathOf(sent: Line, copy: Line): boolean {
  if (sent.method !== copy.method) return false;
  if (withoutOrigin(sent.url ?? "") === withoutOrigin(copy.url ?? "")) return true;
  const rest = pathOf(copy.url);
  return [sent.originalUrl ?? sent.url, sent.url].some((target) => pathOf(target).endsWith(rest));
}

function queryOf({ url = "/" }: Line): string {
  const { searchParams } = parseTarget(url);
  searchParams.sort();
  return searchParams.toString();
}

/** Routers decode a path and drop its slashes, which must not hide a mount. */
function pathOf(target = "/"): string {
  const decode = (_: string, hex: string) => String.fromCharCode(parseInt(hex, 16));
  const path = parseTarget(target).pathname.replace(/%(?:25)*([\da-f]{2})/gi, decode);
  return path
    .replace(/[/\\]+/g, "/")
    .replace(/\/$/, "")
    .toLowerCase();
}

/** Reads a target as an adapter does for its `Request`. */
export function parseTarget(target: string): URL {
  return new URL(`http://localhost/${withoutOrigin(target).replace(/^\//, "")}`);
}
