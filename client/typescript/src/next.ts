// Next.js runs its middleware before a route, maybe on another machine, and hides `basePath`.

import { clusters, holdsOf, type Tollgate } from "./client.js";
import { refundTickets } from "./holds.js";
import { COUNTED_HEADER, countedBy, type Layer } from "./middleware.js";
import { trySetHeader } from "./servers.js";

/** Lists all the request headers that the route gets, if the middleware changes one. */
const OVERRIDES = "x-middleware-override-headers";
const REWRITE = "x-middleware-rewrite";
/** Covers a cold start, and limits the use of a header that an application has echoed. */
const COUNTED_MS = 60_000;
const HMAC = { name: "HMAC", hash: "SHA-256" };

const encode = (text: string) => new TextEncoder().encode(text);

/** The path with its `basePath`, if Next.js has made `request`. */
export function nextPath(request: Request): string | undefined {
  const { nextUrl } = request as { nextUrl?: { basePath?: string } };
  if (!nextUrl) return undefined;
  return (nextUrl.basePath ? "" : basePath()) + new URL(request.url).pathname;
}

export function basePath(): string {
  // eslint-disable-next-line no-restricted-globals -- Next.js replaces this exact expression.
  return typeof process === "undefined" ? "" : (process.env.__NEXT_ROUTER_BASEPATH ?? "");
}

/** Whether middleware lets a route handle the request. A proxied response has these headers too. */
export function passesOn(request: Request, { headers }: Response): boolean {
  return "nextUrl" in request && (headers.has("x-middleware-next") || headers.has(REWRITE));
}

/** Returns why middleware cannot leave a request with these decisions to its route. */
export function findObstacle(tollgate: Tollgate, layers: Layer[]) {
  if (layers.some((at) => at.admission.held && !at.isKept)) {
    const message =
      "middleware ends before its route, so it cannot hold a slot or a cost from the response; " +
      "protect the route instead";
    return { code: "held_in_middleware", message };
  }
  if (secretOf(tollgate) || !layers.some((at) => refundTickets.has(at.admission))) return undefined;
  const message =
    "middleware cannot tell its route that a request is billed; give the client a `token`";
  return { code: "token_needed", message };
}

/** Tells the route which limits have counted the request, and how to refund them. */
export async function passCounted(
  tollgate: Tollgate,
  request: Request,
  { headers }: Response,
  layers: Layer[],
): Promise<void> {
  const unused = layers.filter((at) => !at.hasWorked);
  const tickets = unused.flatMap((at) => refundTickets.get(at.admission) ?? []);
  const [key, counted] = [await keyOf(tollgate), countedBy(tollgate, layers)];
  if (!key || !counted) return;
  const text = [Date.now(), counted, ...tickets].join(" ");
  const { pathname } = new URL(headers.get(REWRITE) ?? request.url, request.url);
  const signed = encode(`${request.method} ${pathname} ${text}`);
  const signature = new Uint8Array(await crypto.subtle.sign(HMAC, key, signed)).join(".");
  const added: [string, string][] = headers.has(OVERRIDES) ? [] : [...request.headers];
  for (const [name, value] of [...added, [COUNTED_HEADER, `${signature} ${text}`] as const]) {
    headers.set(`x-middleware-request-${name}`, value);
    headers.set(OVERRIDES, [headers.get(OVERRIDES), name].filter(Boolean).join(","));
  }
}

/** Returns what the middleware has counted. A client that could forge it would pay nothing. */
export async function takeCounted(tollgate: Tollgate, request: Request) {
  const [signature = "", ...parts] = request.headers.get(COUNTED_HEADER)?.split(" ") ?? [];
  const [time, marks, ...tickets] = parts;
  // A handler may echo or forward its headers.
  trySetHeader(request, COUNTED_HEADER);
  const key = await keyOf(tollgate);
  if (!key || !(Math.abs(Date.now() - Number(time)) < COUNTED_MS)) return undefined;
  const path = nextPath(request) ?? new URL(request.url).pathname;
  const signed = encode(`${request.method} ${path} ${parts.join(" ")}`);
  const bytes = Uint8Array.from(signature.split("."), Number);
  if (!(await crypto.subtle.verify(HMAC, key, bytes, signed))) return undefined;
  const refund = async () => {
    for (const ticket of tickets.splice(0)) await holdsOf.get(tollgate)?.refund(ticket);
  };
  return { marks, refund };
}

/** The service's token is the only secret that middleware and routes share. */
function secretOf(tollgate: Tollgate): string | undefined {
  const cluster = clusters.get(tollgate);
  // It starts with the token, if there is one.
  return cluster?.startsWith(" ") ? undefined : cluster;
}

async function keyOf(tollgate: Tollgate) {
  const secret = secretOf(tollgate);
  if (!secret) return undefined;
  return crypto.subtle.importKey("raw", encode(secret), HMAC, false, ["sign", "verify"]);
}
