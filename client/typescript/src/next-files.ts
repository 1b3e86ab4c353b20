// Finds the file that Next.js runs for a request. Next.js has no public API for that.

import { findLoaded } from "./servers.js";

interface Storage {
  /** Next.js 14 has `pagePath`. */
  getStore(): { page?: string; pagePath?: string } | undefined;
}

const runtime = globalThis as {
  fetch: { __nextGetStaticStore?: () => Storage };
  /** The functions of an Edge Runtime, which usually has one. */
  _ENTRIES?: object;
};
let storage: Storage | undefined;

/** Whether this code runs in Next.js, and not in a unit test that imports its classes. */
export function isNextRuntime(): boolean {
  // eslint-disable-next-line no-restricted-globals -- Next.js replaces this exact expression.
  return typeof process !== "undefined" && Boolean(process.env.NEXT_RUNTIME);
}

/** Returns the running route's pattern, such as `/(shop)/items/[id]`. Middleware has none. */
export function findRunningFile(): { pattern: string; isPagesRouter?: boolean } | undefined {
  storage = runtime.fetch.__nextGetStaticStore?.() ?? storage;
  // The application may have wrapped `fetch`.
  storage ??= findLoaded("work-async-storage.external.js")?.workAsyncStorage as Storage | undefined;
  const store = storage?.getStore();
  const [first = "", ...others] = Object.keys(runtime._ENTRIES ?? {});
  const entry = others.length === 0 ? first : "";
  const folder = /^(?:middleware_app)?(\/.*|)\/route$/.exec(
    store?.page ?? store?.pagePath ?? entry,
  )?.[1];
  if (folder !== undefined) return { pattern: folder };
  const pattern = /^middleware_pages(\/api(?:\/.*?)??)(?:\/index)?$/.exec(entry)?.[1];
  return pattern ? { pattern, isPagesRouter: true } : undefined;
}
