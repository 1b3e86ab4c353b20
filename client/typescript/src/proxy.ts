// Keeps calls away from `HTTP_PROXY`, which Deno and Bun obey. A call carries the token and a
// client's credentials, which such a proxy could read. It cannot read a call over HTTPS.

import { environment } from "./runtime.js";

interface DenoRuntime {
  createHttpClient(options: object): unknown;
}

/** The options with which `fetch` reaches `endpoint` directly. Throws if there are none. */
export function bypassProxy(endpoint: string): object {
  const { protocol, hostname, port } = new URL(endpoint);
  if (protocol !== "http:") return {};
  const { Deno, Bun } = globalThis as { Deno?: DenoRuntime; Bun?: object };
  if (Deno && mayUseProxyInDeno()) {
    const proxy = { transport: "tcp", hostname: unbracket(hostname), port: Number(port || 80) };
    return { client: Deno.createHttpClient({ proxy }) };
  }
  // Bun has no option that turns its proxy off.
  if (Bun && variable("HTTP_PROXY") && !isExempt(hostname, port))
    throw new TypeError(
      `Bun would send credentials for ${endpoint} through HTTP_PROXY; add ${hostname} to NO_PROXY`,
    );
  return {};
}

function mayUseProxyInDeno(): boolean {
  try {
    return Boolean(variable("HTTP_PROXY") ?? variable("ALL_PROXY"));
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
