// Next.js chooses a handler by a path that its request does not show: after a rewrite, without a
// locale, or from a data URL. Only some of its requests show `basePath`.

import { environment } from "./runtime.js";
import { decodeEscapes, parseTarget, type Paths, UNKNOWN_PATH } from "./targets.js";

export interface NextRequest extends Request {
  nextUrl?: { basePath?: string; pathname?: string };
  /** The file of the middleware, or of an API route of the Pages Router. */
  sourcePage?: string;
}

type Params = Record<string, string | string[] | undefined>;

interface Storage {
  /** Has the file of the App Router that runs; in Next.js 14, as `pagePath`. */
  getStore(): { page?: string; pagePath?: string } | undefined;
}

/** Matches `[id]`, `[...all]` and `[[...all]]`. */
const PARAMETER = /^\[+(?:\.{3})?(.+?)\]+$/;

let storage: Storage | undefined;
/** The path of the first protected request in each run of a route. */
const firstPaths = new WeakMap<object, string>();

export function basePath(): string {
  // eslint-disable-next-line no-restricted-globals -- Next.js replaces this exact expression.
  return typeof process === "undefined" ? "" : (process.env.__NEXT_ROUTER_BASEPATH ?? "");
}

/** The path with its `basePath`, if Next.js has made the request. */
export function nextPath({ nextUrl, url }: NextRequest): string | undefined {
  return nextUrl && (nextUrl.basePath ? "" : basePath()) + new URL(url).pathname;
}

/** Whether Next.js has made `request`, or runs a route that has copied it. */
export function isInNext(request: Request): boolean {
  return "nextUrl" in request || (runningRoute() !== undefined && request.headers.has("host"));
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
  if (sent === UNKNOWN_PATH || isSubrequest(seen)) return { otherPath };
  // A named route is chosen already, and its expressions are about the path as sent.
  const routed = isNamed ? fromDataUrl(seen) : await findRouted(request, context, seen);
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
  return comparable(fromDataUrl(path).replace(/(\.rsc)+$/, ""));
}

/** Returns the path that has selected the running file, or undefined if that is unknown. */
async function findRouted(request: NextRequest, context: unknown, seen: string) {
  const { nextUrl, sourcePage = "" } = request;
  const passed = Object(context) as { params?: Params | Promise<Params> };
  const route = runningRoute();
  const file = route ?? (/^\/api(\/|$)/.test(sourcePage) ? sourcePage : undefined);
  const shown = fromDataUrl(nextUrl?.pathname ?? seen);
  // Only a route gets `params`, but its unit test has no runtime.
  if (file === undefined)
    return "params" in passed && environment("NEXT_RUNTIME") ? undefined : shown;

  // Groups and slots are not part of a path.
  const parts = file.split("/").filter((part) => !/^(\(.*\)|@.*|)$/.test(part));
  if (route !== undefined && !("params" in passed) && file.includes("[")) {
    const segments = comparable(shown).split("/").slice(1);
    const fits = parts.every(
      (part, at) => PARAMETER.test(part) || comparable(part) === segments[at],
    );
    return fits ? shown : undefined;
  }
  const [params, query] = [await passed.params, new URL(request.url).searchParams];
  const segments = parts.flatMap((part) => {
    const name = PARAMETER.exec(part)?.[1];
    if (!name) return part;
    const values = route === undefined ? query.getAll(name) : [params?.[name] ?? []].flat();
    return values.map((value) => encodeURI(value).replace(/[/?#]/g, encodeURIComponent));
  });
  return parseTarget(`/${segments.join("/")}`).pathname;
}

/** Returns the folder of the App Router's running route, such as `/(shop)/items/[id]`. */
function runningRoute(): string | undefined {
  // The application may wrap `fetch` later.
  storage = (fetch as { __nextGetStaticStore?: () => Storage }).__nextGetStaticStore?.() ?? storage;
  const store = storage?.getStore();
  return (store?.page ?? store?.pagePath)?.match(/^(.*)\/route$/)?.[1];
}

/** A route may call the handlers of others, which its own file says nothing about. */
function isSubrequest(path: string): boolean {
  const store = runningRoute() === undefined ? undefined : storage?.getStore();
  if (store && !firstPaths.has(store)) firstPaths.set(store, path);
  return store !== undefined && firstPaths.get(store) !== path;
}

function withoutBase(path: string): string {
  return `${path}/`.startsWith(`${basePath()}/`) ? path.slice(basePath().length) || "/" : path;
}

function fromDataUrl(path: string): string {
  return path.replace(/\/_next\/data\/[^/]+\/(?:index|(.*))\.json\/?$/, "/$1");
}

function comparable(path: string): string {
  return decodeEscapes(path).replace(/\/$/, "");
}
