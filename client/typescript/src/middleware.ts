// The steps that the middleware of every framework takes before a handler.

import type { Tollgate } from "./client.js";
import { RejectedError, TollgateError } from "./errors.js";
import { NOT_HELD } from "./holds.js";
import { joinHeaders, unavailable } from "./session.js";
import type { Admission, AuthorizeRequest, HeadersLike, Optional } from "./types.js";

/** The functions get the request, and in a Fetch-style handler also the platform's arguments. */
export type RouteOptions<Args extends unknown[]> = Optional<{
  /** The route's ID in tollgate.yaml. Without it, the method, host and path select the route. */
  route: string;
  /** Returns the client's address. Default: the one that Express or the socket has. */
  ip: (...args: Args) => string | null | undefined;
  /** Returns values that only you know, named `context:NAME` or `body:/POINTER`. */
  values: (...args: Args) => Record<string, string> | Promise<Record<string, string>>;
  /** Whether to return `identity.claims`. */
  claims: boolean;
}>;

/** A request as a server has it: each character of a header is one byte. */
type Incoming = AuthorizeRequest & { headers: Record<string, string>; path: string };
type Layer = Incoming & { tollgate: Tollgate; admission: Admission };

const IPV4 = /^((25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(\.(?!$)|$)){4}$/;
const PRIVATE = /^(10\.|127\.|192\.168\.|172\.(1[6-9]|2\d|3[01])\.|::1$|f[cd]..:)/;

const utf8 = new TextDecoder("utf-8", { ignoreBOM: true });
const warned = new WeakSet<Tollgate>();
/** The middleware that each running request has passed, from the outside in. */
export const layers = new WeakMap<object, Layer[]>();

/** Returns undefined if the client has left. */
export async function admitIncoming<Args extends [object, ...unknown[]]>(
  tollgate: Tollgate,
  options: string | RouteOptions<Args>,
  args: Args,
  request: Incoming,
) {
  const { route, claims, ip, values } = typeof options === "string" ? { route: options } : options;
  Object.assign(request, { route, claims, values: await values?.(...args) });
  // Parsing a whole URL would resolve its dot segments, which Tollgate must see.
  request.path = decodeBytes(request.path.replace(/^https?:\/\/[^/?#\\]*\/?/i, "/"));
  request.ip = parseIp((ip ? ip(...args) : request.ip) ?? "");
  const { headers } = request;
  for (const [name, value] of Object.entries(headers)) headers[name] = decodeBytes(value);
  if (!ip) warnOfProxy(tollgate, request);
  try {
    const outer = layers.get(args[0]) ?? [];
    const admission = reuse(outer, tollgate, request) ?? (await tollgate.admit(request));
    if (!admission.allowed) return admission;
    const all = [...outer, { ...request, tollgate, admission }];
    layers.set(args[0], all);
    const report: Admission["report"] = (cost) => all.forEach((at) => at.admission.report(cost));
    return { ...admission, report };
  } catch (error) {
    if (request.signal?.aborted) return undefined;
    if (!(error instanceof RejectedError)) throw error;
    // The service's own bad token must not look like its client's bad key.
    tollgate.reportError(error);
    return unavailable(error);
  }
}

/** A route that is applied twice counts once, and its outer middleware settles it. */
function reuse(outer: Layer[], tollgate: Tollgate, { route, claims, values, headers }: Incoming) {
  const same = outer.find(
    (at) =>
      at.tollgate === tollgate &&
      route === (route ? at.admission.route : at.route) &&
      ["authorization", "x-api-key"].every((name) => at.headers[name] === headers[name]),
  );
  if (!same) return undefined;
  const hasValues = Object.entries(values ?? {}).every(
    ([key, text]) => same.values?.[key] === text,
  );
  if (hasValues && (same.claims || !claims)) return { ...same.admission, ...NOT_HELD };
  const message = "a route is applied twice; give its values and claims to the outer `protect`";
  throw new RejectedError("route_repeated", message, 400);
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
