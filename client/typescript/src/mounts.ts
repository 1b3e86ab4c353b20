// Finds the path that a client sent, because a mount gives its handlers a `Request` without the prefix.

import type { Call } from "./calls.js";
import { CALL_HEADER, PATH_HEADER } from "./middleware.js";
import { basePath, nextPath } from "./next-paths.js";
import { environment } from "./runtime.js";
import {
  activeHandles,
  addHeader,
  type Head,
  isHttp2,
  onNodeRequest,
  onOtherRequest,
  trySetHeader,
} from "./servers.js";
import { canBecome, type Line, parseTarget, UNKNOWN_PATH, withoutOrigin } from "./targets.js";

interface LambdaEvent {
  requestContext?: unknown;
  rawPath?: string;
  path?: string;
}

interface Shared {
  isRecording?: boolean;
  secret?: string;
  /** The long paths of running requests, by a random ID. */
  longPaths: Map<string, string>;
}

/** With a longer path twice in its head, a forwarded request could get 431. */
const INLINE_PATH_MAX = 128;

// A bundler can make several copies of this module.
const SHARED = Symbol.for("tollgate.mounts");
const runtime = globalThis as Record<symbol, Shared | undefined>;
const shared: Shared = (runtime[SHARED] ??= { longPaths: new Map() });

/** Writes each request's path into a header: a queue can mix up contexts, but not headers. */
export function recordPaths(): void {
  if (shared.isRecording) return;
  shared.isRecording = true;
  let collected: FinalizationRegistry<string> | undefined;
  const record = (head: Head) => {
    // The query stays out, because it can hold a key.
    const path = head.url?.split("?", 1)[0] ?? "";
    const id = path.length > INLINE_PATH_MAX ? crypto.randomUUID() : undefined;
    if (id) {
      shared.longPaths.set(id, path);
      collected ??= new FinalizationRegistry((id) => shared.longPaths.delete(id));
      collected.register(head.headers, id);
    }
    // A client can send the header too.
    shared.secret ??= crypto.randomUUID();
    addHeader(head, PATH_HEADER, `${shared.secret} ${id ?? path}`);
  };
  onNodeRequest(record);
  onOtherRequest(record);
}

/** Returns the target as sent if `request` has another path, or else `UNKNOWN_PATH` if it may. */
export function pathIfOther(sent: string, { url }: Request): string | undefined {
  const target = withoutOrigin(sent);
  if (target === withoutOrigin(url)) return undefined;
  if (!target.startsWith("/")) return UNKNOWN_PATH;
  const [{ pathname, search }, own] = [parseTarget(sent), new URL(url)];
  return pathname === own.pathname ? undefined : pathname + (search || own.search);
}

/** Returns the request's own URL if the application has made or rewritten it. */
export function findSent(call: Call, request: Request, args: unknown[]): string {
  const known = recordedPath(request.headers.get(PATH_HEADER)) ?? lambdaPath(args);
  if (known !== undefined && canBecome(known, request.url)) return known;
  // Next.js removes its `basePath` from Node's request too.
  const shown = call.outer ? targetOf(call) : (nextPath(request) ?? targetOf(call));
  if (shown !== undefined) return shown;
  if (hasPeerInBun(request, args[0]) || !trySetHeader(request, CALL_HEADER)) return request.url;
  // Hono's `app.mount` always passes a second argument: the context of Workers, or undefined.
  const isMount =
    args.length === 2 && (args[1] === undefined || "waitUntil" in (Object(args[1]) as object));
  if (known !== undefined) return isMount ? UNKNOWN_PATH : request.url;
  const own = targetInside(request);
  if (own !== undefined) return own;
  if ("Deno" in globalThis || "Bun" in globalThis || basePath()) return UNKNOWN_PATH;
  // Only HTTP/1.0 and HTTP/2 may lack `Host`, and `findInFlight` sees both.
  const isReceived = request.headers.has("host") || environment("AWS_LAMBDA_FUNCTION_NAME");
  return findInFlight(request) ?? (isMount || isReceived ? UNKNOWN_PATH : request.url);
}

/** Bun forgets a request's address at its upgrade, and knows none of a copy. */
export function hasPeerInBun(request: Request, server: unknown): boolean {
  return Boolean((server as { requestIP?: (of: Request) => unknown } | null)?.requestIP?.(request));
}

function recordedPath(header: unknown): string | undefined {
  const [secret, path] = typeof header === "string" ? header.split(" ").slice(-2) : [];
  if (path === undefined || secret !== shared.secret) return undefined;
  // A forgotten ID has no leading slash, so it counts as an unknown path.
  return shared.longPaths.get(path) ?? path;
}

/** Hono passes the event among its bindings. The getter `event` of its context throws. */
function lambdaPath(args: unknown[]): string | undefined {
  const bound = (arg: unknown): unknown =>
    Object.getOwnPropertyDescriptor(Object(arg), "event")?.value;
  const events = args.map((arg) => Object(bound(arg) ?? arg) as LambdaEvent);
  const event = events.find((it) => it.requestContext);
  return event?.rawPath ?? event?.path;
}

/** Returns the target of Node's request, or what the outermost call knows of it. */
function targetOf({ incoming, outer }: Call): string | undefined {
  if (incoming) return incoming.originalUrl ?? incoming.url;
  while (outer?.outer) outer = outer.outer;
  return outer?.otherPath ?? outer?.line.originalUrl ?? outer?.line.url;
}

/** Hono's Node server keeps Node's request inside its own. */
function targetInside(request: Request): string | undefined {
  const keys = Object.getOwnPropertySymbols(request);
  const fields = keys.map((key): unknown => Reflect.get(request, key));
  return fields.find((field): field is Line => "rawHeaders" in (Object(field) as object))?.url;
}

/** Frameworks load a route's module during its first request, which is too late to record that. */
function findInFlight(request: Request): string | undefined {
  const paths = new Set<string>();
  for (const handle of activeHandles()) {
    // Neither HTTP/2 nor a pipeline shows all its requests.
    if (isHttp2(handle)) return UNKNOWN_PATH;
    const head: (Head & Line) | undefined = handle._httpMessage?.req;
    if (!head || recordedPath(head.headers[PATH_HEADER]) !== undefined) continue;
    if (head !== (handle.parser?.incoming ?? head)) return UNKNOWN_PATH;
    const sent = head.originalUrl ?? head.url ?? "";
    if (canBecome(sent, request.url)) paths.add(withoutOrigin(sent).replace(/\?.*/s, ""));
  }
  return paths.size > 1 ? UNKNOWN_PATH : [...paths][0];
}
