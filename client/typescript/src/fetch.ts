// A wrapper for handlers from `Request` to `Response`, as in Hono, Next.js, Deno and Bun.

import type { ServerResponse } from "node:http";
import { beginCall, type Call, expectFetchHandlers, runCall } from "./calls.js";
import type { Tollgate } from "./client.js";
import { TollgateError } from "./errors.js";
import { hasItems, isList } from "./headers.js";
import {
  admitIncoming,
  bufferAhead,
  COUNTED_HEADER,
  encodeHeaders,
  type Layer,
  READ_AHEAD_BYTES,
  refund,
  type RouteOptions,
  toValues,
} from "./middleware.js";
import { findSent, hasPeerInBun, pathIfOther, recordPaths } from "./mounts.js";
import {
  admitRewrite,
  findObstacle,
  orNext,
  passCounted,
  passesOn,
  statusOfDigest,
  takeCounted,
} from "./next.js";
import { findNextPaths, isInNext } from "./next-paths.js";
import { unref, wait } from "./runtime.js";
import { errorResponse, joinHeaders } from "./session.js";
import { UNKNOWN_PATH } from "./targets.js";
import { isObject } from "./transport.js";
import type { Admission, End, Optional } from "./types.js";

/** nginx's status for a client that has left. Only logs show it. */
const CLIENT_LEFT = 499;
/** A server starts to read a body at once, unless outer middleware has dropped the response. */
const FIRST_READ_MS = 10_000;
/** Some servers just stop reading if a client leaves. This is nginx's `send_timeout`. */
const STALL_MS = 60_000;
/** A server that took a large chunk at once could go on sending it after the slot is free. */
const CHUNK_BYTES = 1 << 16;
/** Most decisions come sooner, and need no copy of the body. */
const READ_AHEAD_AFTER_MS = 20;
const UNKNOWN_PATH_ADVICE =
  "refused a `Request` whose path a mount or a rewrite may hide; pass the server's own request " +
  "with the platform's arguments (in Hono, `c.env`), or set `sentUrl`";
const UPGRADE_ADVICE = "a WebSocket must hold its slot; pass `keep` a promise of its closing";
/** Marks `RESPONSE_ALREADY_SENT` of Hono's Node server. */
const ALREADY_SENT = "x-hono-already-sent";

/** The responses that have got a request's headers, each with those that it had before. */
const extended = new WeakMap<Response, { outermost: Call; original: Headers }>();

// An adapter can copy a request's headers before its first handler is protected.
expectFetchHandlers();
recordPaths();

export type FetchOptions<Args extends unknown[]> = RouteOptions<Args> &
  Optional<{
    /** Returns the URL as the client sent it. Default: the one that the platform shows. */
    sentUrl: (...args: Args) => string;
  }>;

/**
 * Runs `handler` only for allowed requests, and holds their slots until the response's body ends.
 * The handler gets the request, the decision, and then the platform's other arguments.
 */
export function protect<Req extends Request = Request, Rest extends unknown[] = []>(
  tollgate: Tollgate,
  route: string | FetchOptions<[Req, ...never[]]>,
  handler: (request: Req, admission: Admission, ...rest: Rest) => Response | Promise<Response>,
): (request: Req, ...rest: Rest) => Promise<Response> {
  let hasLostSlot = false;
  const options = typeof route === "string" ? { route } : route;
  const serve = async (call: Call, request: Req, rest: Rest) => {
    const url = new URL(request.url);
    const { layers } = call;
    const outer = [...layers];
    const wantsUpgrade = /websocket/i.test(request.headers.get("upgrade") ?? "");
    // The options may declare other arguments of the platform than the handler does.
    const args: [Req, ...never[]] = [request, ...(rest as unknown[] as never[])];
    const sent = options.sentUrl?.(...args) ?? findSent(call, request, rest);
    call.otherPath = pathIfOther(sent, request);
    const { otherPath, rewritten } =
      !options.sentUrl && !call.isSubrequest && isInNext(request)
        ? await findNextPaths(request, rest[0], call.otherPath, Boolean(options.route))
        : { otherPath: call.otherPath };
    const earlier = request.headers.has(COUNTED_HEADER)
      ? await takeCounted(tollgate, request)
      : undefined;
    call.counted = earlier?.marks ?? call.outer?.counted;
    const decision = await admitIncoming(tollgate, options, args, layers, {
      method: request.method,
      scheme: url.protocol.slice(0, -1),
      // Next.js puts its own address into the URL.
      host: request.headers.get("host") ?? url.host,
      path: request.url,
      otherPath,
      rewritten,
      counted: call.counted,
      headers: joinHeaders(request.headers),
      signal: call.signal,
    }).finally(call.incoming ? bufferAhead(call.incoming) : readAhead(request));
    if (!decision?.allowed)
      await Promise.all([refund(layers.slice(outer.length)), earlier?.refund()]);
    if (!decision) return new Response(null, { status: CLIENT_LEFT });
    if (otherPath === UNKNOWN_PATH && "reason" in decision && decision.reason === "ambiguous_route")
      tollgate.reportError(new TollgateError("unverified_path", UNKNOWN_PATH_ADVICE));
    if (!decision.allowed) return toResponse(decision.response);
    const headers = encodeHeaders(decision.response.headers);
    // Deno and Bun cannot undo an upgrade, so a handler that has lost one slot gets no more.
    if (wantsUpgrade && hasLostSlot && layers.some(losesSlot)) {
      await refund(layers);
      return refuse(tollgate, "websocket_not_kept", UPGRADE_ADVICE);
    }
    const hadPeer = wantsUpgrade && hasPeerInBun(request, rest[0]);
    const refundIfRefused = async (isSuccess: boolean) => {
      if (call.isInnerRefused && !isSuccess) {
        if (call.outer) call.outer.isInnerRefused = true;
        await refund(layers.slice(outer.length));
        if (!layers.some((at) => at.hasWorked)) await earlier?.refund();
      } else for (const at of outer) at.hasWorked = true;
    };
    if (call.outer) call.outer.isInnerRefused = false;
    try {
      let response = await runCall(call, request, async () => {
        const response = orNext(request, await handler(request, decision, ...rest));
        if (response.headers.has(ALREADY_SENT)) settleAfterNode(call, rest[0], decision);
        return response;
      });
      if (call.isDetached) return response;
      const isPassedOn = passesOn(request, response);
      // The work of a request that is passed on has yet to start.
      if (!isPassedOn)
        await refundIfRefused(
          response.status < 400 && !Number(response.headers.get("grpc-status")),
        );
      const denial =
        isPassedOn &&
        !options.route &&
        !options.sentUrl &&
        (await admitRewrite(tollgate, request, response, layers));
      if (denial) {
        await refund(layers);
        return toResponse(denial);
      }
      const obstacle = isPassedOn && findObstacle(tollgate, layers);
      if (obstacle) {
        await refund(layers);
        return refuse(tollgate, obstacle.code, obstacle.message);
      }
      // Bun and Hono upgrade on the side, and ignore the response.
      const isUpgrade = response.status === 101 || (wantsUpgrade && response.ok && !response.body);
      if (isUpgrade && layers.some(losesSlot)) {
        const refusal = refuse(tollgate, "websocket_not_kept", UPGRADE_ADVICE);
        const isTaken = hadPeer && !hasPeerInBun(request, rest[0]) && !request.signal.aborted;
        // Deno stops its whole server if it gets another response after an upgrade.
        if (response.status === 101 && !("Deno" in globalThis)) response = refusal;
        else hasLostSlot ||= response.status === 101 || isTaken;
      }
      // Neither a WebSocket's response nor `Response.error()` can be copied.
      if (response.status >= 200)
        response = withHeaders(call, response, headers, call.isInnerRefused);
      if (isPassedOn) {
        // An outer call may add a decision or replace the response, so it signs all marks again.
        call.outer?.layers.push(...layers.slice(outer.length));
        await passCounted(tollgate, request, response, layers);
      }
      return decision.held ? await settleAfterBody(call, response, decision) : response;
    } catch (error) {
      // Frameworks send a thrown response, or the status of a thrown HTTP error.
      const status = isObject(error)
        ? Number(error.status ?? error.statusCode ?? statusOfDigest(error.digest))
        : 500;
      await refundIfRefused(status < 400);
      if (status < 500) await decision.settle("complete", { status });
      else if (request.signal.aborted) await decision.settle("cancelled");
      else await decision.settle("failed", { status });
      throw error instanceof Response ? withHeaders(call, error, headers) : error;
    }
  };
  return async (request, ...rest) => {
    const call = beginCall(request, handler, rest);
    const served = (call.served = serve(call, request, rest).finally(call.outer?.onInnerEnd));
    // A timeout between two wrappers ends the outer response early.
    for (const at of call.outer?.layers ?? []) at.admission.keep?.(served);
    return served;
  };
}

/** Reads a copy of a waiting request's body, until the returned function is called. */
function readAhead(request: Request) {
  if (request.method === "GET" || request.method === "HEAD") return undefined;
  let reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
  const read = async () => {
    const { body } = request.clone();
    // The `clone` of some polyfills shares the body.
    if (body !== request.body) reader = body?.getReader();
    for (let size = 0; reader && size <= READ_AHEAD_BYTES;)
      size += (await reader.read()).value?.length ?? Infinity;
  };
  // A used body needs no reading, and a broken one also fails for its handler.
  const timer = setTimeout(() => void read().catch(() => undefined), READ_AHEAD_AFTER_MS);
  return () => {
    clearTimeout(timer);
    reader?.cancel().catch(() => undefined);
  };
}

function toResponse({ status, headers, body }: Admission["response"]): Response {
  return new Response(body || null, { status, headers: encodeHeaders(headers) });
}

function losesSlot({ isKept, admission }: Layer): boolean {
  return !isKept && admission.statuses.some(({ limit }) => limit?.algorithm === "concurrent");
}

function refuse(tollgate: Tollgate, code: string, message: string): Response {
  tollgate.reportError(new TollgateError(code, message));
  const refusal = errorResponse(500, code, message);
  return new Response(refusal.body, refusal);
}

/** Lists keep their items. An inner denial's own headers stay, because they say when to try again. */
function withHeaders(call: Call, given: Response, headers: [string, string][], isDenial = false) {
  const addTo = (target: Response) => {
    for (const [name, value] of headers) {
      if (isList(name)) {
        if (!hasItems(target.headers.get(name), value)) target.headers.append(name, value);
      } else if (!isDenial || !target.headers.has(name)) target.headers.set(name, value);
    }
    return target;
  };
  const response = withoutOthersHeaders(call, given);
  try {
    return addTo(response);
  } catch {
    // The headers of a redirect or a fetched response are immutable.
    return addTo(new Response(response.body, response));
  }
}

/** A handler can return one bodiless response to every request. It must not collect their items. */
function withoutOthersHeaders(call: Call, response: Response): Response {
  let outermost = call;
  while (outermost.outer) outermost = outermost.outer;
  const earlier = extended.get(response);
  if (!earlier) {
    extended.set(response, { outermost, original: new Headers(response.headers) });
    return response;
  }
  if (earlier.outermost === outermost || response.body) return response;
  const { status, statusText } = response;
  return new Response(null, { status, statusText, headers: earlier.original });
}

/** Settles when Node's response closes, if Hono's server has passed it among its `bindings`. */
function settleAfterNode(call: Call, bindings: unknown, admission: Admission): void {
  const { outgoing } = Object(bindings) as { outgoing?: ServerResponse };
  if (!outgoing || outgoing.destroyed) return;
  call.isDetached = true;
  outgoing.once("close", () => {
    call.isRunning = false;
    const values = toValues("header", outgoing.getHeaders());
    const status = outgoing.headersSent ? outgoing.statusCode : undefined;
    void admission.settle(outgoing.writableEnded ? "complete" : "cancelled", { status, values });
  });
}

/** Settles before the body's end leaves, because a platform may freeze the process after it. */
async function settleAfterBody({ line, signal }: Call, response: Response, admission: Admission) {
  const { status, statusText, headers, body } = response;
  const sent = { status, values: toValues("header", headers), hasOutput: false };
  // The client's leaving is the likely cause of this error, and must not make the work free.
  if (signal.aborted && status >= 500) sent.status = 0;
  const reader = body?.getReader();
  let stall: ReturnType<typeof setTimeout> | undefined;
  let ending: Promise<void> | undefined;
  const finish = (end: End) => {
    clearTimeout(stall);
    signal.removeEventListener("abort", cancel);
    const settle = () => admission.settle(signal.aborted ? "cancelled" : end, sent);
    // The source may report its usage while it stops.
    return (ending ??= wait(STALL_MS, reader?.cancel() ?? Promise.resolve()).then(settle, settle));
  };
  const cancel = () => void finish("cancelled");
  if (!reader || line.method === "HEAD" || signal.aborted) {
    await finish(status === 0 ? "failed" : "complete");
    return reader ? new Response(null, { status, statusText, headers }) : response;
  }
  signal.addEventListener("abort", cancel);
  stall = unref(setTimeout(() => void finish("failed"), FIRST_READ_MS));
  const fail = async (error: unknown) => {
    await finish("failed");
    throw error;
  };
  let unsent: Uint8Array | undefined;
  const pull = async (controller: ReadableStreamDefaultController<Uint8Array>) => {
    clearTimeout(stall);
    // A body that was cut off must not look complete.
    if (ending && !signal.aborted) throw new Error("the response was unread for too long");
    const value = unsent ?? (await reader.read().catch(fail)).value;
    if (value === undefined) return finish("complete").then(() => controller.close());
    sent.hasOutput ||= value.length > 0;
    stall = unref(setTimeout(cancel, STALL_MS));
    const isLarge = value instanceof Uint8Array && value.length > CHUNK_BYTES;
    unsent = isLarge ? value.subarray(CHUNK_BYTES) : undefined;
    controller.enqueue(isLarge ? value.subarray(0, CHUNK_BYTES) : value);
  };
  const stream = new ReadableStream({ pull, cancel }, { highWaterMark: 0 });
  return new Response(stream, { status, statusText, headers });
}
