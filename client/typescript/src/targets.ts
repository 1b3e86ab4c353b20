// Compares the targets of requests as adapters and routers change them.

/** Express keeps the target as sent in `originalUrl`. */
export interface Line {
  method?: string | undefined;
  url?: string | undefined;
  originalUrl?: string;
}

/** A target, and the same one with or without a mount's prefix. */
export interface Paths {
  path: string;
  otherPath?: string | undefined;
}

/** Tells Tollgate that a mount may have removed a prefix which nothing shows. */
export const UNKNOWN_PATH = "*";

/**
 * Parsing a whole URL would resolve its dot segments, which Tollgate must see. A URL without a host
 * stays whole and is refused, because parsers differ on where its path starts.
 */
export function withoutOrigin(target: string): string {
  return target.replace(/^https?:\/\/[^/?#\\]+\/?/i, "/");
}

/** Reads a target as an adapter does for its `Request`. */
export function parseTarget(target: string): URL {
  return new URL(`http://localhost/${withoutOrigin(target).replace(/^\//, "")}`);
}

/** Whether `copy` has the method and the path of `sent`, maybe without a prefix. */
export function hasPathOf(sent: Line, copy: Line): boolean {
  if (sent.method !== copy.method) return false;
  if (withoutOrigin(sent.url ?? "") === withoutOrigin(copy.url ?? "")) return true;
  const rest = pathOf(copy.url);
  return [sent.originalUrl ?? sent.url, sent.url].some((target) => pathOf(target).endsWith(rest));
}

/** Whether a mount can turn the path of `sent` into that of `seen`. */
export function canBecome(sent: string, seen: string): boolean {
  if (withoutOrigin(sent) === withoutOrigin(seen)) return true;
  if (!withoutOrigin(sent).startsWith("/")) return true;
  const path = pathOf(sent);
  // A mount parses the decoded path again, which drops or resolves these.
  return path.endsWith(pathOf(seen)) || /[^ -\xff]|[?#]| $|\/\.\.?(\/|$)/.test(path);
}

export function queryOf({ url = "/" }: Line): string {
  const { searchParams } = parseTarget(url);
  searchParams.sort();
  return searchParams.toString();
}

/** Turns each escape into one character, even if it is no UTF-8. */
export function decodeEscapes(path: string): string {
  return path.replace(/%([\da-f]{2})/gi, (_, hex: string) =>
    String.fromCharCode(parseInt(hex, 16)),
  );
}

/** Routers decode a path and drop its slashes, which must not hide a mount. */
function pathOf(target = "/"): string {
  return decodeEscapes(parseTarget(target).pathname.replace(/%(25)+(?=[\da-f]{2})/gi, "%"))
    .replace(/[/\\]+/g, "/")
    .replace(/\/$/, "")
    .toLowerCase();
}
