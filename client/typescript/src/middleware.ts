// The steps that the middleware of every framework takes before a handler.

import type { IncomingMessage } from "node:http";
import { clusters, type Tollgate } from "./client.js";
import { RejectedError, TollgateError } from "./errors.js";
import { mergeHeaders } from "./headers.js";
import { joinHeaders, unavailable } from "./session.js";
import { type Paths, withoutOrigin } from "./targets.js";
import type { Admission, AuthorizeRequest, HeadersLike, Optional } from "./types.js";

/** The functions get the request, and in a Fetch-style handler also the platform's arguments. */
export type RouteOptions<Args extends unknown[]> = Optional<{
  /** The route's ID in tollgate.yaml. Without it, the method, host and path select the route. */
  route: string;
  /** Returns the client's address. Default: the one that Express or the socket has. */
  ip: (...args: Args) => string | null | undefined;
  /** Returns values that only you know, named `context:NAME`, `body` or `body:/POINTER`. */
  values: (...args: Args) => Record<string, string> | Promise<Record<string, string>>;
  /** Whether to return `identity.claims`. */
  claims: boolean;
}>;

/** A request as a server has it: each character of a header is one byte. */
type Incoming = AuthorizeRequest & { headers: Record<string, string>; path: string };

/** An allowed decision on a running request. */
export interface Layer {
  cluster: unknown;
  request: Incoming;
  admission: Admission;
  /** Whether a handler is known to have worked, so that a later denial refunds nothing. */
  hasWorked?: boolean;
  isKept?: boolean;
  isRefunded?: boolean;
  /** Whether Express, which runs inside the layer's handler, settles it. */
  isHandedOver?: boolean;
}

/** A server notices that a waiting client has left only after the bytes that it has sent. */
export const READ_AHEAD_BYTES = 1 << 20;
/** Names a running request between Express and Fetch-style handlers. */
export const CALL_HEADER = "x-tollgate-call";
/** Keeps a request's path as sent for Fetch-style handlers. */
export const PATH_HEADER = "x-tollgate-path";
/** Carries the signed marks of the limits that the middleware of Next.js has counted. */
export const COUNTED_HEADER = "x-tollgate-counted";
const IPV4 = /^((25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(\.(?!$)|$)){4}$/;
const PRIVATE = /^(10\.|127\.|192\.168\.|172\.(1[6-9]|2\d|3[01])\.|::1$|f[cd]..:)/;

const utf8 = new TextDecoder("utf-8", { ignoreBOM: true });
const warned = new WeakSet<Tollgate>();

/**
 * Decides on the path as sent, and on the `rewritten` one. Adds the new decisions to the request's
 * `layers`, and the result settles only those. Returns undefined if the client has left.
 */
export async function admitIncoming<Args extends unknown[]>(
  tollgate: Tollgate,
  options: string | RouteOptions<Args>,
  args: Args,
  layers: Layer[],
  { rewritten, ...request }: Incoming & Optional<{ rewritten: Paths }>,
) {
  const { route, claims, ip, values } = typeof options === "string" ? { route: options } : options;
  const cluster = clusters.get(tollgate) ?? tollgate;
  const isSameRoute = (at: Layer) =>
    at.cluster === cluster && route === (route ? at.admission.route : at.request.route);
  const outer = layers.filter(isSameRoute).at(-1)?.request;
  Object.assign(request, { route, claims, values: await values?.(...args) });
  if (outer?.values) request.values = { ...outer.values, ...request.values };
  request.path = decodeBytes(withoutOrigin(request.path));
  request.ip = parseIp((ip ? ip(...args) : (outer?.ip ?? request.ip)) ?? "") ?? outer?.ip;
  // An outer decision may have applied that path's rules in full.
  const hasJudged = (at: Layer) => isSameRoute(at) && at.request.path === request.otherPath;
  if (layers.some(hasJudged)) request.otherPath = undefined;
  const { headers } = request;
  for (const name of [CALL_HEADER, PATH_HEADER, COUNTED_HEADER])
    Reflect.deleteProperty(headers, name);
  for (const [name, value] of Object.entries(headers)) headers[name] = decodeBytes(value);
  if (!ip) warnOfProxy(tollgate, request);

  const decide = async (request: Incoming) => {
    const same = layers.find((at) => isSameRoute(at) && covers(at.request, request));
    if (same) return same.admission;
    const counted = (request.counted ?? "") + countedBy(tollgate, layers);
    const admission = await tollgate.admit({ ...request, counted: counted || undefined });
    if (admission.allowed) layers.push({ cluster, request, admission });
    return admission;
  };
  try {
    request.signal?.throwIfAborted();
    const start = layers.length;
    let decision = await decide(request);
    if (!decision.allowed) return decision;
    const second = rewritten ? await decide({ ...request, ...rewritten }) : undefined;
    if (second?.allowed) {
      const headers = mergeHeaders(decision.response.headers, second.response.headers);
      const statuses = [...decision.statuses, ...second.statuses];
      const { identity } = second.identity.anonymous ? decision : second;
      decision = { ...second, identity, statuses, response: { ...second.response, headers } };
    } else if (second && !("reason" in second && second.reason === "no_route")) return second;
    // Outer middleware may have given up on the request while it waited.
    if (layers.some((at) => at.isRefunded)) {
      await refund(layers.slice(start));
      return undefined;
    }
    return combine(decision, layers, layers.slice(start));
  } catch (error) {
    if (request.signal?.aborted) return undefined;
    if (!(error instanceof RejectedError)) throw error;
    // The service's own bad token must not look like its client's bad key.
    tollgate.reportError(error);
    return unavailable(error);
  }
}

/** The marks of the limits that have counted the request. */
export function countedBy(tollgate: Tollgate, layers: Layer[]): string {
  const cluster = clusters.get(tollgate) ?? tollgate;
  return layers.map((at) => (at.cluster === cluster ? at.admission.counted : "")).join("");
}

/** Whether a route's decision on `outer` also answers `inner`. */
function covers(outer: Incoming, inner: Incoming): boolean {
  const describe = ({ method, scheme, host, path, otherPath, ip, headers, values }: Incoming) =>
    JSON.stringify([method, scheme, host, path, otherPath, ip, headers, values]);
  return describe(outer) === describe(inner) && (outer.claims === true || !inner.claims);
}

function combine(decision: Admission, all: Layer[], own: Layer[]): Admission {
  return {
    ...decision,
    held: own.some((at) => at.admission.held),
    report(cost) {
      for (const at of all) at.admission.report(cost);
      for (const at of all) at.hasWorked = true;
    },
    keep(work) {
      for (const at of all) at.admission.keep?.(work);
      for (const at of all) at.isKept = at.hasWorked = true;
    },
    async settle(end, response) {
      const due = own.filter((at) => !at.isHandedOver);
      await Promise.all(due.map((at) => at.admission.settle(end, response)));
    },
  };
}

/** Ends the decisions on a request whose handler never ran. */
export async function refund(layers: Layer[]): Promise<void> {
  const unused = layers.filter((at) => !at.hasWorked);
  for (const at of unused) at.isRefunded = true;
  await Promise.all(unused.map((at) => at.admission.settle("not_started")));
}

/** Lets Node's request buffer more of its body, until the returned function is called. */
export function bufferAhead(request: IncomingMessage) {
  const { "content-length": length, "transfer-encoding": coding } = request.headers;
  if (request.complete || request.httpVersionMajor !== 1 || !(length ?? coding)) return undefined;
  const push = request.push.bind(request);
  // Node pauses the socket when this returns false.
  request.push = (...chunk) => push(...chunk) || request.readableLength <= READ_AHEAD_BYTES;
  if (request.readableLength >= request.readableHighWaterMark) request.socket.resume();
  return () => (request.push = push);
}

/** Returns headers as the bytes that servers expect, one in each character. */
export function encodeHeaders(headers: Record<string, string>): [string, string][] {
  const encode = (text: string) => String.fromCharCode(...new TextEncoder().encode(text));
  return Object.entries(headers).map(([name, text]) => [name, text.replace(/[^ -~]+/g, encode)]);
}

/** Names a response's headers or trailers as a settlement's values. */
export function toValues(part: "header" | "trailer", lines: HeadersLike) {
  const pairs = Object.entries(joinHeaders(lines));
  return Object.fromEntries(pairs.map(([name, value]) => [`${part}:${name}`, value]));
}

function decodeBytes(bytes: string): string {
  if (!/[\x80-\xff]/.test(bytes) || /[\u0100-\uffff]/.test(bytes)) return bytes;
  return utf8.decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0)));
}

/** Drops a port, a zone, and the prefix that maps IPv4 into IPv6. */
function parseIp(address: string): string | undefined {
  const host = address.replace(/^\[(.*)\](?::\d+)?$|^([\d.]+):\d+$/, "$1$2");
  const ip = host.replace(/^::ffff:(?=\d+\.)|%.*/i, "");
  const isValid = IPV4.test(ip) || (/^[\da-f:.]+$/i.test(ip) && URL.canParse(`http://[${ip}]`));
  return isValid ? ip : undefined;
}

function warnOfProxy(tollgate: Tollgate, { ip = "", headers }: Incoming): void {
  const forwarded = headers["x-forwarded-for"] ?? headers.forwarded;
  if (!forwarded || forwarded.includes(ip) || !PRIVATE.test(ip) || warned.has(tollgate)) return;
  warned.add(tollgate);
  const message = `all clients share their proxy's address ${ip}; set "trust proxy" or \`ip\``;
  tollgate.reportError(new TollgateError("untrusted_proxy", message));
}
