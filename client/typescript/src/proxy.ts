// Keeps calls away from `HTTP_PROXY`, which Deno and Bun obey, and Node with `NODE_USE_ENV_PROXY`.
// A call carries the token and a client's credentials, which such a proxy could read. It cannot
// read a call over HTTPS.

import { environment } from "./runtime.js";

interface DenoRuntime {
  createHttpClient(options: object): unknown;
}

interface BunRuntime {
  version: string;
  semver: { order(one: string, other: string): number };
}

type Dispatcher = object & { constructor: new (options: object) => object };

/** Where Node's `fetch` finds the object that makes its connections. */
const NODE_DISPATCHER = Symbol.for("undici.globalDispatcher.2");
let directDispatcher: object | undefined;

/**
 * The options with which Node's `fetch` ignores the environment's proxy. A program can turn that
 * proxy on at any time, so each call asks. Any other dispatcher is the program's own choice.
 */
export function bypassNodeProxy(): object | undefined {
  const current = (globalThis as Record<symbol, Dispatcher | undefined>)[NODE_DISPATCHER];
  if (current?.constructor.name !== "EnvHttpProxyAgent") return undefined;
  // Node exports no dispatcher, so this one supplies the class.
  directDispatcher ??= new current.constructor({ httpProxy: "", httpsProxy: "", noProxy: "*" });
  return { dispatcher: directDispatcher };
}

/** The options with which `fetch` reaches `endpoint` directly. Throws if there are none. */
export function bypassProxy(endpoint: string): object {
  const { protocol, hostname, port } = new URL(endpoint);
  const { Deno, Bun } = globalThis as { Deno?: DenoRuntime; Bun?: BunRuntime };
  if (Bun && Bun.semver.order(Bun.version, "1.5.0") >= 0) return { proxy: false };
  // Deno's direct transport would drop TLS.
  if (protocol !== "http:") return {};
  if (Deno && mayUseProxyInDeno()) {
    const proxy = { transport: "tcp", hostname: unbracket(hostname), port: Number(port || 80) };
    return { client: Deno.createHttpClient({ proxy }) };
  }
  // An older Bun may ignore the option that turns its proxy off.
  if (Bun && hasProxy() && !isExempt(hostname, port))
    throw new TypeError(
      `Bun would send credentials for ${endpoint} through its proxy; add ${hostname} to NO_PROXY`,
    );
  return {};
}

function hasProxy(): boolean {
  return Boolean(variable("HTTP_PROXY") ?? variable("ALL_PROXY"));
}

function mayUseProxyInDeno(): boolean {
  try {
    return hasProxy();
  } catch {
    // Deno obeys the variables even if the program may not read them.
    return true;
  }
}

function isExempt(hostname: string, port: string): boolean {
  const entries = (variable("NO_PROXY") ?? "").toLowerCase().split(",");
  return entries.some((entry) => {
    const name = entry.trim().replace(/^\./, "");
    if (name === "*" || name === hostname || name === `${hostname}:${port}`) return true;
    return name !== "" && hostname.endsWith(`.${name}`);
  });
}

function variable(name: string): string | undefined {
  return environment(name.toLowerCase()) ?? environment(name);
}

function unbracket(hostname: string): string {
  return hostname.replace(/^\[|\]$/g, "");
}
