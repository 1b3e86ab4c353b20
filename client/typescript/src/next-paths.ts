// Next.js chooses a handler by a path that its request does not show: after a rewrite, without a
// locale, or from a data URL. Only some of its requests show `basePath`.

import { findRunningFile, isNextRuntime } from "./next-files.js";
import { decodeEscapes, parseTarget, type Paths, UNKNOWN_PATH } from "./targets.js";

export interface NextRequest extends Request {
  nextUrl?: { basePath?: string; pathname?: string; locale?: string };
  sourcePage?: string;
}

type Params = Record<string, string | string[] | undefined>;

/** Matches `[id]`, `[...all]` and `[[...all]]`. */
const PARAMETER = /^\[+(?:\.{3})?(.+?)\]+$/;

export function basePath(): string {
  // eslint-disable-next-line no-restricted-globals -- Next.js replaces this exact expression.
  return typeof process === "undefined" ? "" : (process.env.__NEXT_ROUTER_BASEPATH ?? "");
}

/** The path with its `basePath`, if Next.js has made the request. */
export function nextPath({ nextUrl, url }: NextRequest): string | undefined {
  return nextUrl && (nextUrl.basePath ? "" : basePath()) + new URL(url).pathname;
}

/** Whether Next.js has made `request`, or runs code that has copied it. */
export function isInNext(request: Request): boolean {
  return "nextUrl" in request || (isNextRuntime() && request.headers.has("host"));
}

export function isMiddleware({ sourcePage = "" }: NextRequest): boolean {
  return /^\/(src\/)?(middleware|proxy)$/.test(sourcePage);
}

/** Returns the further paths to judge. `sent` is the target as sent, if the request has another. */
export async function findNextPaths(
  request: NextRequest,
  context: unknown,
  sent: string | undefined,
  isNamed: boolean,
): Promise<{ otherPath: string | undefined; rewritten?: Paths }> {
  const { pathname, search } = new URL(request.url);
  const shownBase = request.nextUrl?.basePath ?? "";
  const own = pathname.slice(shownBase.length) || "/";
  const otherPath = sent ?? (shownBase ? own + search : undefined);
  const seen = request.nextUrl ? own : withoutBase(parseTarget(sent ?? pathname).pathname);
  if (sent === UNKNOWN_PATH) return { otherPath };
  // A named route is chosen already, and its expressions are about the path as sent.
  if (isNamed && fromDataUrl(seen) === seen) return { otherPath };
  const routed = isNamed ? plainPath(request, seen) : await findRouted(request, context, seen);
  if (routed === undefined) return { otherPath: UNKNOWN_PATH };
  if (comparable(routed) === comparable(seen)) return { otherPath };
  const [base, short] = [shownBase || basePath(), routed + search];
  const rewritten = shownBase
    ? { path: base + short, otherPath: short }
    : { path: short, otherPath: base ? base + short : undefined };
  return { otherPath, rewritten };
}

/** Removes the differences between the paths that middleware and its route get. */
export function canonicalPath(path: string): string {
  return comparable(fromDataUrl(path).replace(/(?<!\.rsc)(\.rsc)+$/, ""));
}

/** The path without `basePath`, a locale, and the parts of a data URL. */
export function plainPath({ nextUrl }: NextRequest, seen: string): string {
  const { pathname = seen, locale } = nextUrl ?? {};
  const path = fromDataUrl(pathname);
  // With `skipMiddlewareUrlNormalize`, a data URL keeps its locale.
  return path === pathname ? path : withoutLocale(path, locale);
}

/** The paths of a target that middleware rewrites to, unless it is on another host. */
export function pathsOfRewrite(
  { url, headers, nextUrl }: NextRequest,
  target: string,
): Paths | undefined {
  const { host, pathname, search } = new URL(target, url);
  if (host !== new URL(url).host && host !== headers.get("host")) return undefined;
  const { basePath: base = "", locale } = nextUrl ?? {};
  const short = withoutLocale(fromDataUrl(withoutBase(pathname, base)), locale) + search;
  return { path: base + short, otherPath: base ? short : undefined };
}

function withoutLocale(path: string, locale: string | undefined): string {
  const hasLocale = locale && path.split("/")[1]?.toLowerCase() === locale.toLowerCase();
  return hasLocale ? path.slice(locale.length + 1) || "/" : path;
}

/** Returns the path that has selected the running file, or undefined if that is unknown. */
async function findRouted(request: NextRequest, context: unknown, seen: string) {
  const shown = plainPath(request, seen);
  if (!isNextRuntime() || isMiddleware(request)) return shown;
  const passed = Object(context) as { params?: Params | Promise<Params> };
  const file = findRunningFile();
  // Only a route gets `params`.
  if (!file) return "params" in passed ? undefined : shown;

  // Groups and slots are not part of a path.
  const parts = file.pattern.split("/").filter((part) => !/^(\(.*\)|@.*|)$/.test(part));
  if (file.isPagesRouter)
    return fill(parts, (name) => new URL(request.url).searchParams.getAll(name));
  const params = await passed.params;
  if ("params" in passed || !file.pattern.includes("["))
    return fill(parts, (name) => [params?.[name] ?? []].flat());
  const segments = comparable(shown).split("/").slice(1);
  const fits = (part: string, at: number) =>
    PARAMETER.test(part) || comparable(part) === segments[at];
  return parts.every(fits) ? shown : undefined;
}

/** Returns undefined for values that no path has, which a client can cause through the query. */
function fill(parts: string[], valuesOf: (name: string) => string[]): string | undefined {
  const segments = parts.flatMap((part) => {
    const name = PARAMETER.exec(part)?.[1];
    if (!name) return part;
    const values = valuesOf(name);
    const fits = values.length === 1 || part.includes(values.length === 0 ? "[[" : "...");
    return fits
      ? values.map((value) => encodeURI(value).replace(/[/?#]/g, encodeURIComponent))
      : "";
  });
  if (segments.some((segment) => /^\.{0,2}$/.test(segment))) return undefined;
  return parseTarget(`/${segments.join("/")}`).pathname;
}

function withoutBase(path: string, base = basePath()): string {
  return `${path}/`.startsWith(`${base}/`) ? path.slice(base.length) || "/" : path;
}

function fromDataUrl(path: string): string {
  // Without this test, a path that repeats the prefix takes quadratic time.
  if (!/\.json\/?$/.test(path)) return path;
  return path.replace(/\/_next\/data\/[^/]+\/(?:index|(.*))\.json\/?$/, "/$1");
}

function comparable(path: string): string {
  return decodeEscapes(path).replace(/\/$/, "");
}
