// The steps that the middleware of every framework takes before a handler.

import type { Tollgate } from "./client.js";
import { RejectedError, TollgateError, UnavailableError } from "./errors.js";
import type { AuthorizeRequest, Optional } from "./types.js";
import { unavailable } from "./wire.js";

export type RouteOptions<Req> = Optional<{
  /** The route's ID in tollgate.yaml. Without it, the method, host and path select the route. */
  route: string;
  /** Returns the client's address. Default: the one that the framework reports. */
  ip: (request: Req) => string | null | undefined;
  /** Returns values that only you know, named `context:NAME` or `body:/POINTER`. */
  values: (request: Req) => Record<string, string> | Promise<Record<string, string>>;
  /** Whether to return `identity.claims`. */
  claims: boolean;
}>;

/** A request as a server has it: each character of a header is one byte. */
type Incoming = AuthorizeRequest & { headers: [string, string][]; path: string };

/** How long a request keeps its slots if nothing shows whether its response will ever end. */
export const ORPHAN_MS = 30_000;

const IPV4 = /^((25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(\.(?!$)|$)){4}$/;
const PRIVATE = /^(10\.|127\.|192\.168\.|172\.(1[6-9]|2\d|3[01])\.|::1$|f[cd]..:)/;
const FORWARDED = /^(x-forwarded-for|forwarded)$/i;

const utf8 = new TextDecoder("utf-8", { ignoreBOM: true });
const warned = new WeakSet<Tollgate>();

export async function admitIncoming<Req>(
  tollgate: Tollgate,
  options: RouteOptions<Req>,
  original: Req,
  request: Incoming,
): ReturnType<Tollgate["admit"]> {
  request.route = options.route;
  request.claims = options.claims;
  request.path = decodeBytes(request.path);
  request.ip = parseIp(options.ip ? options.ip(original) : request.ip);
  for (const header of request.headers) header[1] = decodeBytes(header[1]);
  if (options.values) request.values = await options.values(original);
  if (!options.ip) warnOfProxy(tollgate, request);
  try {
    return await tollgate.admit(request);
  } catch (error) {
    if (!(error instanceof RejectedError)) throw error;
    // The service's own bad token must not look like its client's bad key.
    tollgate.reportError(error);
    return unavailable(new UnavailableError(error.code, error.message));
  }
}

/** Returns a header's text as the bytes that servers expect, one in each character. */
export function encodeBytes(text: string): string {
  return /[^\t -~]/.test(text) ? String.fromCharCode(...new TextEncoder().encode(text)) : text;
}

function decodeBytes(bytes: string): string {
  if (!/[\x80-\xff]/.test(bytes) || /[\u0100-\uffff]/.test(bytes)) return bytes;
  return utf8.decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0)));
}

function parseIp(address: string | null | undefined): string | undefined {
  const ip = address?.replace(/^::ffff:(?=\d+\.)|%.*/i, "") ?? "";
  return IPV4.test(ip) || (/^[\da-f:.]+$/i.test(ip) && URL.canParse(`http://[${ip}]`))
    ? ip
    : undefined;
}

function warnOfProxy(tollgate: Tollgate, { ip, headers }: Incoming): void {
  if (!ip || warned.has(tollgate) || !PRIVATE.test(ip)) return;
  const forwarded = headers.filter(([name]) => FORWARDED.test(name));
  if (forwarded.length === 0 || forwarded.some(([, value]) => value.includes(ip))) return;
  warned.add(tollgate);
  const message = `a forwarded request has its proxy's address ${ip}, so all clients share the limits by ip; set Express's "trust proxy", or the option \`ip\``;
  tollgate.reportError(new TollgateError("untrusted_proxy", message));
}
