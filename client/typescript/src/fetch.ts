// A wrapper for handlers from `Request` to `Response`, as in Hono, Next.js, Deno and Bun.

import type { Tollgate } from "./client.js";
import { admitIncoming, encodeHeaders, layers, type RouteOptions, toValues } from "./middleware.js";
import { unref, wait } from "./runtime.js";
import { joinHeaders } from "./session.js";
import { isObject } from "./transport.js";
import type { Admission, End } from "./types.js";

/** nginx's status for a client that has left. Only logs show it. */
const CLIENT_LEFT = 499;
/** A server starts to read a body at once, unless outer middleware has dropped the response. */
const FIRST_READ_MS = 10_000;
/** Some servers just stop reading if a client leaves. This is nginx's `send_timeout`. */
const STALL_MS = 60_000;

/**
 * Runs `handler` only for allowed requests, and holds their slots until the response's body ends.
 * The handler gets the request, the decision, and then the platform's other arguments.
 */
export function protect<Req extends Request = Request, Rest extends unknown[] = []>(
  tollgate: Tollgate,
  route: string | RouteOptions<[Req, ...never[]]>,
  handler: (request: Req, admission: Admission, ...rest: Rest) => Response | Promise<Response>,
): (request: Req, ...rest: Rest) => Promise<Response> {
  return async (request, ...rest) => {
    const outer = layers.get(request) ?? [];
    const url = new URL(request.url);
    // The options may declare other arguments of the platform than the handler does.
    const args: [Req, ...never[]] = [request, ...(rest as unknown[] as never[])];
    const decision = await admitIncoming(tollgate, route, args, {
      method: request.method,
      scheme: url.protocol.slice(0, -1),
      // Next.js puts its own address into the URL.
      host: request.headers.get("host") ?? url.host,
      path: request.url,
      headers: joinHeaders(request.headers),
      signal: request.signal,
    });
    if (!decision) return new Response(null, { status: CLIENT_LEFT });
    const { status, body } = decision.response;
    const headers = encodeHeaders(decision.response.headers);
    if (!decision.allowed) return new Response(body || null, { status, headers });
    try {
      let response = await handler(request, decision, ...rest);
      // Platforms recognize a WebSocket by the very response.
      if (response.status !== 101) response = withHeaders(response, headers);
      return decision.held ? await settleAfterBody(request, response, decision) : response;
    } catch (error) {
      // Frameworks send a thrown response, or the status of a thrown HTTP error.
      const status = isObject(error) ? Number(error.status ?? error.statusCode) : 500;
      if (status < 500) await decision.settle("complete", { status });
      else if (request.signal.aborted) await decision.settle("cancelled");
      else await decision.settle("failed", { status });
      throw error instanceof Response ? withHeaders(error, headers) : error;
    } finally {
      // A later call with the same object is a new request.
      layers.set(request, outer);
    }
  };
}

function withHeaders(response: Response, headers: [string, string][]): Response {
  const addTo = (target: Response) => {
    for (const [name, value] of headers) target.headers.set(name, value);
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
async function settleAfterBody(request: Request, response: Response, admission: Admission) {
  const { status, statusText, headers, body } = response;
  const sent = { status, values: toValues("header", headers), hasOutput: false };
  // The client's leaving is the likely cause of this error, and must not make the work free.
  if (request.signal.aborted && status >= 500) sent.status = 0;
  const reader = body?.getReader();
  let stall: ReturnType<typeof setTimeout> | undefined;
  let ending: Promise<void> | undefined;
  const finish = (end: End) => {
    clearTimeout(stall);
    request.signal.removeEventListener("abort", cancel);
    const settle = () => admission.settle(request.signal.aborted ? "cancelled" : end, sent);
    // The source may report its usage while it stops.
    return (ending ??= wait(STALL_MS, reader?.cancel() ?? Promise.resolve()).then(settle, settle));
  };
  const cancel = () => void finish("cancelled");
  if (!reader || request.method === "HEAD" || request.signal.aborted) {
    await finish("complete");
    return reader ? new Response(null, { status, statusText, headers }) : response;
  }
  request.signal.addEventListener("abort", cancel);
  stall = unref(setTimeout(() => void finish("failed"), FIRST_READ_MS));
  const pull = async (controller: ReadableStreamDefaultController<Uint8Array>) => {
    clearTimeout(stall);
    // A body that was cut off must not look complete.
    if (ending && !request.signal.aborted) throw new Error("the response was unread for too long");
    const { done, value } = await reader.read().catch(async (error: unknown) => {
      await finish("failed");
      throw error;
    });
    if (done) return finish("complete").then(() => controller.close());
    sent.hasOutput ||= value.length > 0;
    stall = unref(setTimeout(cancel, STALL_MS));
    controller.enqueue(value);
  };
  const stream = new ReadableStream({ pull, cancel }, { highWaterMark: 0 });
  return new Response(stream, { status, statusText, headers });
}
