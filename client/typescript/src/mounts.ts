// Finds the path that a client sent, because a mount gives its handlers a `Request` without the prefix.

import type { ServerResponse } from "node:http";
import type { Call } from "./calls.js";
import { PATH_HEADER } from "./middleware.js";
import { addHeader, onNodeRequest, setCallHeader } from "./servers.js";
import { canBecome, type Line, parseTarget, withoutOrigin } from "./targets.js";

/** Tells Tollgate that a mount may have removed a prefix which nothing shows. */
export const UNKNOWN_PATH = "*";

/** One of Node's servers or sockets. */
interface Handle {
  server?: object | null;
  parser?: { incoming?: Line | null } | null;
  _httpMessage?: ServerResponse | null;
}

interface LambdaEvent {
  requestContext?: unknown;
  rawPath?: string;
  path?: string;
}

// A bundler can make several copies of this module.
const SECRET = Symbol.for("tollgate.mounts");
const runtime = globalThis as Record<symbol, string | undefined> & {
  process?: { _getActiveHandles?: () => Handle[] };
};

/** Writes each request's path into a header: a queue can mix up contexts, but not headers. */
export function recordPaths(): void {
  if (SECRET in runtime) return;
  runtime[SECRET] = undefined;
  onNodeRequest((request) => {
    // A client can send the header too. The query stays out, because it can hold a key.
    const secret = (runtime[SECRET] ??= crypto.randomUUID());
    addHeader(request, PATH_HEADER, `${secret} ${request.url?.split("?", 1)[0] ?? ""}`);
  });
}

/** Returns the target as sent if `request` has another path, or else `UNKNOWN_PATH` if it may. */
export function findOtherPath(call: Call, request: Request, args: unknown[]) {
  const known = recordedPath(request) ?? lambdaPath(args);
  if (known !== undefined && canBecome(known, request.url)) return pathIfOther(known, request);
  const sent = targetOf(call);
  if (sent !== undefined) return sent === UNKNOWN_PATH ? sent : pathIfOther(sent, request);
  // A rewrite or a subrequest has a path of its own.
  if (known !== undefined) return undefined;
  if (hasPeerInBun(request, args[0]) || !setCallHeader(request)) return undefined;
  if ("Deno" in globalThis || "Bun" in globalThis) return UNKNOWN_PATH;
  const inFlight = findInFlight(request);
  if (inFlight !== undefined) return pathIfOther(inFlight, request);
  // A mount makes a plain `Request` of the one that Next.js passes.
  if ("nextUrl" in request) return undefined;
  // Hono's `app.mount` always passes a second argument: the context of Workers, or undefined.
  const isMount = args.length === 2 && (args[1] === undefined || "waitUntil" in Object(args[1]));
  return isMount || mayBeFromClient(request) ? UNKNOWN_PATH : undefined;
}

export function pathIfOther(sent: string, { url }: Request): string | undefined {
  if (withoutOrigin(sent) === withoutOrigin(url)) return undefined;
  const [{ pathname, search }, own] = [parseTarget(sent), new URL(url)];
  return pathname === own.pathname ? undefined : pathname + (search || own.search);
}

/** Bun forgets a request's address at its upgrade, and knows none of a copy. */
export function hasPeerInBun(request: Request, server: unknown): boolean {
  return Boolean((server as { requestIP?: (of: Request) => unknown } | null)?.requestIP?.(request));
}

function recordedPath({ headers }: Request): string | undefined {
  const [secret, path] = headers.get(PATH_HEADER)?.split(" ").slice(-2) ?? [];
  return secret === runtime[SECRET] ? path : undefined;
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

/** Frameworks load a route's module during its first request, which is too late to record that. */
function findInFlight(request: Request): string | undefined {
  // Hono's Node server keeps Node's request in its own.
  const fields = Object.getOwnPropertySymbols(request).map((key): unknown =>
    Reflect.get(request, key),
  );
  const own = fields.find((field): field is Line => "rawHeaders" in Object(field));
  if (own || !request.headers.has("host")) return own?.url;
  const paths = new Set<string>();
  for (const handle of activeHandles()) {
    const line: Line | undefined = handle._httpMessage?.req;
    // Neither HTTP/2 nor a pipeline shows all its requests.
    if (isHttp2(handle) || (line && line !== (handle.parser?.incoming ?? line))) return undefined;
    const sent = line?.originalUrl ?? line?.url;
    if (sent && canBecome(sent, request.url)) paths.add(parseTarget(sent).pathname);
  }
  return paths.size === 1 ? [...paths][0] : undefined;
}

/** Only HTTP/2 has no `Host`, so any other request without one is the application's own. */
function mayBeFromClient({ headers }: Request): boolean {
  return headers.has("host") || activeHandles().some(isHttp2);
}

function activeHandles(): Handle[] {
  return runtime.process?._getActiveHandles?.() ?? [];
}

function isHttp2(handle: Handle): boolean {
  return /^Http2(Secure)?Server$/.test((handle.server ?? handle).constructor.name);
}
