// Next.js runs its middleware before a route, maybe on another machine.

import { clusters, holdsOf, type Tollgate } from "./client.js";
import { refundTickets } from "./holds.js";
import { COUNTED_HEADER, countedBy, type Layer, refund } from "./middleware.js";
import {
  basePath,
  canonicalPath,
  isMiddleware,
  nextPath,
  type NextRequest,
  pathsOfRewrite,
  plainPath,
} from "./next-paths.js";
import { trySetHeader } from "./servers.js";
import { parseTarget } from "./targets.js";

/** Lists all the request headers that the route gets, if the middleware changes one. */
const OVERRIDES = "x-middleware-override-headers";
const NEXT = "x-middleware-next";
const REWRITE = "x-middleware-rewrite";
/** Covers a cold start, and limits the use of a header that an application has echoed. */
const COUNTED_MS = 60_000;
/** One for each form of a request's path. */
const SIGNATURES_MAX = 4;
const HMAC = { name: "HMAC", hash: "SHA-256" };

const encode = (text: string) => new TextEncoder().encode(text);

/** Middleware that returns nothing lets its route handle the request. */
export function orNext(request: Request, response: Response | undefined): Response {
  if (response) return response;
  if (isMiddleware(request)) return new Response(null, { headers: { [NEXT]: "1" } });
  throw new TypeError("the protected handler returned nothing; return a `Response`");
}

/** The status that Next.js sends for the exception of `redirect()`, `notFound()` and the like. */
export function statusOfDigest(digest: unknown): string | undefined {
  if (digest === "NEXT_NOT_FOUND") return "404";
  return /^NEXT_(?:REDIRECT;.*|HTTP_ERROR_FALLBACK);(\d{3});?$/.exec(String(digest))?.[1];
}

/** Whether middleware lets a route handle the request. A proxied response has these headers too. */
export function passesOn(request: Request, { headers }: Response): boolean {
  return "nextUrl" in request && (headers.has(NEXT) || headers.has(REWRITE));
}

/** Decides on the target of a rewrite, whose handler may be unprotected. Returns any refusal. */
export async function admitRewrite(
  tollgate: Tollgate,
  request: Request,
  { headers }: Response,
  layers: Layer[],
) {
  const [target, cluster] = [headers.get(REWRITE), clusters.get(tollgate) ?? tollgate];
  const paths = target && pathsOfRewrite(request, target);
  const first = layers.find((at) => at.cluster === cluster && !at.request.route);
  if (!paths || !first) return undefined;
  const rewritten = { ...first.request, ...paths };
  const admission = await tollgate
    .admit({ ...rewritten, counted: countedBy(tollgate, layers) || undefined })
    .catch(async (error: unknown) => {
      await refund(layers);
      throw error;
    });
  if (admission.allowed) layers.push({ cluster, request: rewritten, admission });
  else if (!("reason" in admission && admission.reason === "no_route")) return admission.response;
  return undefined;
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
  request: NextRequest,
  { headers }: Response,
  layers: Layer[],
): Promise<void> {
  const unused = layers.filter((at) => !at.hasWorked);
  const tickets = unused.flatMap((at) => refundTickets.get(at.admission) ?? []);
  const [key, counted] = [await keyOf(tollgate), countedBy(tollgate, layers)];
  const rewrite = headers.get(REWRITE);
  // Another host runs no route of this application, and must not get its refund tickets.
  if (!key || !counted || (rewrite && !pathsOfRewrite(request, rewrite))) return;
  const text = [Date.now(), counted, ...tickets].join(" ");
  const { url, nextUrl: { basePath: base = "", locale } = {} } = request;
  const plain = plainPath(request, new URL(url).pathname.slice(base.length));
  // Which of these the route sees depends on its runtime and its host.
  const targets = [url, rewrite ?? url, base + plain];
  if (locale) targets.push(`${base}/${locale}${plain}`);
  const paths = new Set(targets.map((target) => canonicalPath(parseTarget(target).pathname)));
  const sign = async (path: string) =>
    new Uint8Array(await crypto.subtle.sign(HMAC, key, toSign(request, path, text))).join(".");
  const signatures = (await Promise.all([...paths].map(sign))).join("/");
  const added: [string, string][] = headers.has(OVERRIDES) ? [] : [...request.headers];
  const names = new Set(headers.get(OVERRIDES)?.split(",").filter(Boolean));
  for (const [name, value] of [...added, [COUNTED_HEADER, `${signatures} ${text}`] as const]) {
    headers.set(`x-middleware-request-${name}`, value);
    names.add(name);
  }
  headers.set(OVERRIDES, [...names].join(","));
}

/** Returns what the middleware has counted. A client that could forge it would pay nothing. */
export async function takeCounted(tollgate: Tollgate, request: Request) {
  const [signatures = "", ...parts] = request.headers.get(COUNTED_HEADER)?.split(" ") ?? [];
  const [time, marks, ...tickets] = parts;
  // A handler may echo or forward its headers.
  trySetHeader(request, COUNTED_HEADER);
  const key = await keyOf(tollgate);
  if (!key || !(Math.abs(Date.now() - Number(time)) < COUNTED_MS)) return undefined;
  if (!(await isSigned(key, request, signatures, parts.join(" ")))) return undefined;
  const refundAll = async () => {
    for (const ticket of tickets.splice(0)) await holdsOf.get(tollgate)?.refund(ticket);
  };
  return { marks, refund: refundAll };
}

async function isSigned(key: CryptoKey, request: Request, signatures: string, text: string) {
  const [known, { pathname }] = [nextPath(request), new URL(request.url)];
  // A copy of a request does not say whether it has `basePath`.
  for (const path of known ? [known] : [pathname, basePath() + pathname]) {
    const signed = toSign(request, canonicalPath(path), text);
    for (const signature of signatures.split("/", SIGNATURES_MAX)) {
      const bytes = Uint8Array.from(signature.split("."), Number);
      if (await crypto.subtle.verify(HMAC, key, bytes, signed)) return true;
    }
  }
  return false;
}

/** A decoded path can have any separator. */
function toSign({ method }: Request, path: string, text: string) {
  return encode(JSON.stringify([method, path, text]));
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
