// A wrapper for handlers from `Request` to `Response`: Next.js, Deno, Bun, Workers and Hono.

import type { Tollgate } from "./client.js";
import { isObject } from "./exchange.js";
import { admitIncoming, encodeBytes, ORPHAN_MS, type RouteOptions } from "./middleware.js";
import { unref, waitAtMost } from "./runtime.js";
import type { Admission, OpenAdmission, Optional, RequestEnd } from "./types.js";

export type ProtectOptions = RouteOptions<Request> &
  Optional<{
    /**
     * Keeps a serverless function alive for its reports, such as `after` of Next.js. Default: the
     * `waitUntil` of one of the handler's arguments, as in Workers.
     */
    waitUntil: (promise: Promise<unknown>) => void;
    /** Turns the handler's exception into a response with rate-limit headers. Default: rethrow. */
    errorResponse: (error: unknown) => Response | Promise<Response>;
  }>;

/** What Workers, Deno and Bun pass after the request. */
interface Platform {
  waitUntil?: (promise: Promise<unknown>) => void;
  remoteAddr?: { hostname?: string };
  requestIP?: (request: Request) => { address: string } | null;
}

/** nginx's status for a client that has left. Only logs show it. */
const CLIENT_LEFT = 499;

/**
 * Runs `handler` only for allowed requests, and holds their slots until the response's body ends.
 * The handler gets the request, the decision, and then the platform's other arguments.
 */
export function protect<
  Req extends Request = Request,
  Rest extends unknown[] = [],
  Result extends Response | undefined = Response,
>(
  tollgate: Tollgate,
  route: string | ProtectOptions,
  handler: (request: Req, admission: Admission, ...rest: Rest) => Result | Promise<Result>,
): (request: Req, ...rest: Rest) => Promise<Response | Result> {
  const options: ProtectOptions = typeof route === "string" ? { route } : route;
  return async (request, ...rest) => {
    const platforms: Platform[] = rest.filter(isObject);
    const context = options.waitUntil ? options : platforms.find((item) => item.waitUntil);
    let onEnd: (() => void) | undefined;
    context?.waitUntil?.(
      new Promise<void>((resolve) => (onEnd = resolve)).then(() => tollgate.flush()),
    );

    let decision;
    try {
      decision = await admitIncoming(tollgate, options, request, describe(request, platforms));
    } catch (error) {
      if (request.signal.aborted) return new Response(null, { status: CLIENT_LEFT });
      throw error;
    } finally {
      if (!decision?.allowed || !decision.held) onEnd?.();
    }
    const { status, headers, body } = decision.response;
    if (!decision.allowed) return withHeaders(new Response(body || null, { status }), headers);

    const settle = settler(decision, onEnd);
    try {
      const result = await handler(request, decision, ...rest);
      // Platforms recognize a WebSocket by the very response, and Bun by its absence.
      if (!result || result.status < 200) {
        void settle("complete", result);
        return result;
      }
      const response = withHeaders(result, headers);
      return decision.held ? await settleAfterBody(request, response, settle) : response;
    } catch (error) {
      let response;
      try {
        if (!options.errorResponse) throw error;
        response = withHeaders(await options.errorResponse(error), headers);
        return response;
      } finally {
        // Some frameworks take a thrown response as the result.
        if (error instanceof Response) await settle("complete", response ?? error);
        else await settle(request.signal.aborted ? "cancelled" : "failed", response);
      }
    }
  };
}

type Settle = (end: RequestEnd, response?: Response, hasOutput?: boolean) => Promise<void>;

function settler(admission: OpenAdmission, onEnd: (() => void) | undefined): Settle {
  return async (end, response, hasOutput = false) => {
    await admission.settle(
      end,
      response && {
        status: response.status,
        hasOutput,
        header: (name) => response.headers.get(name),
      },
    );
    onEnd?.();
  };
}

function describe(request: Request, [platform]: Platform[]) {
  const url = new URL(request.url);
  return {
    method: request.method,
    scheme: url.protocol.slice(0, -1),
    // Next.js puts its own address into the URL.
    host: request.headers.get("host") ?? url.host,
    // `pathname` would resolve dot segments that Deno has left in place.
    path: request.url.replace(/^[^/]*\/\/[^/]*/, ""),
    headers: [...request.headers],
    ip: platform?.remoteAddr?.hostname ?? platform?.requestIP?.(request)?.address,
    signal: request.signal,
  };
}

function withHeaders(response: Response, headers: Record<string, string>): Response {
  const addTo = (target: Response) => {
    for (const [name, value] of Object.entries(headers))
      target.headers.set(name, encodeBytes(value));
    return target;
  };
  try {
    return addTo(response);
  } catch {
    // The headers of a redirect or a fetched response are immutable.
    return addTo(new Response(response.body, response));
  }
}

/** Settles before the body's end leaves, because a platform may freeze the process after it. */
async function settleAfterBody(request: Request, response: Response, settle: Settle) {
  const { method, signal } = request;
  // Bun derives a content type from the body only until that is read.
  const init = {
    status: response.status,
    statusText: response.statusText,
    headers: response.headers,
  };
  if (!response.body || method === "HEAD" || signal.aborted) {
    response.body?.cancel().catch(() => undefined);
    await settle(signal.aborted ? "cancelled" : "complete", response);
    return response.body ? new Response(null, init) : response;
  }
  const reader = response.body.getReader();
  let isCancelled = false;
  let hasOutput = false;
  const finish = (end: RequestEnd) => {
    clearTimeout(unread);
    signal.removeEventListener("abort", onAbort);
    return settle(end, response, hasOutput);
  };
  const cancel = async (reason: unknown) => {
    if (isCancelled) return;
    isCancelled = true;
    // The source may report its usage while it stops.
    await waitAtMost(
      ORPHAN_MS,
      reader.cancel(reason).catch(() => undefined),
    );
    await finish("cancelled");
  };
  // This keeps the request alive: in Node, the signal of a collected request never aborts.
  const onAbort = () => void cancel(request.signal.reason);
  signal.addEventListener("abort", onAbort);
  // Outer middleware may drop the response without reading or cancelling it.
  const unread = unref(setTimeout(() => void finish("cancelled"), ORPHAN_MS));
  const pull = async (controller: ReadableStreamDefaultController<Uint8Array>) => {
    clearTimeout(unread);
    const read = await reader.read().catch(async (error: unknown) => {
      await finish(signal.aborted ? "cancelled" : "failed");
      throw error;
    });
    if (read.done) {
      if (!isCancelled) await finish("complete");
      controller.close();
    } else {
      hasOutput ||= read.value.length > 0;
      controller.enqueue(read.value);
    }
  };
  return new Response(new ReadableStream({ pull, cancel }, { highWaterMark: 0 }), init);
}
