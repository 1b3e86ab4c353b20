// Finds out when and how a request ends, which neither Express nor Node tells middleware.

import { EventEmitter } from "node:events";
import type { IRoute, Request, RequestHandler, Response } from "express";
import { toValues } from "./middleware.js";
import { wait } from "./runtime.js";
import type { Admission, End, HeadersLike } from "./types.js";

/** After its connection has closed, a handler may wait for an event that never comes. */
const HANDLER_MS = 600_000;
/** How long a callback may take to end a closed response. Streams often just stop writing. */
const CALLBACK_MS = 30_000;
const STREAM_MS = 1000;

/** `gave_up` is a promise that resolved after the response had closed, so no callback is left. */
type Exit = "returned" | "gave_up" | "threw";

/** The calls of each held request's handlers, in order. */
const calls = new WeakMap<Request, Promise<Exit>[]>();
const wrappers = new WeakSet<RequestHandler>();

/** The event of a response that has ended in any way. */
export const CLOSED = Symbol("closed");
const closed = new WeakSet<Response>();

/** Emits `CLOSED`. Bun emits no `close` if a client leaves, and a mock server only `finish`. */
export function watchClose(request: Request, response: Response): void {
  // An adapter for AWS Lambda has only the fields of a socket.
  const socket = request.socket instanceof EventEmitter ? request.socket : undefined;
  const close = () => markClosed(response);
  response.prependOnceListener("close", close).once("finish", close);
  socket?.once("close", close);
  response.once(CLOSED, () => socket?.off("close", close));
}

export function markClosed(response: Response, isDropped = false): void {
  if (closed.has(response)) return;
  closed.add(response);
  response.emit(CLOSED, isDropped);
}

export function isClosed(response: Response): boolean {
  return closed.has(response) || response.destroyed;
}

/** Settles when both the response and the handlers have ended. */
export async function settleAtEnd(admission: Admission, request: Request, response: Response) {
  const { socket } = request;
  const sent = { hasOutput: false, values: {} };
  spy(response, "write", (chunk) => (sent.hasOutput ||= chunk !== ""));
  spy(response, "addTrailers", (all) => (sent.values = toValues("trailer", all as HeadersLike)));
  const ended = new Promise((resolve) => spy(response, "end", resolve));
  // Node hides the headers of `writeHead` from `getHeaders` unless one was set before.
  response.setHeader("x-tollgate", "").removeHeader("x-tollgate");
  if (!calls.has(request)) watchHandlers(request);

  const [end, hadHeaders, isBroken] = await new Promise<[End, boolean, boolean]>((resolve) => {
    response.once(CLOSED, (isDropped: boolean) => {
      const isBroken = isDropped || Boolean(response.errored);
      const hasLeft = !isBroken && (socket.readableEnded || socket.errored);
      const cut = hasLeft ? "cancelled" : "failed";
      resolve([response.writableEnded ? "complete" : cut, response.headersSent, isBroken]);
    });
  });
  // A client must not escape its limit by leaving.
  // A handler that waits for `drain` is stuck for good.
  const handlerMs =
    end !== "complete" && response.listenerCount("drain") ? CALLBACK_MS : HANDLER_MS;
  let exit;
  for (const call of calls.get(request) ?? []) exit = await wait(handlerMs, call);
  if (exit !== "gave_up" && !isBroken && !response.errored)
    await wait(response.headersSent ? STREAM_MS : CALLBACK_MS, ended);

  let status = response.headersSent || response.writableEnded ? response.statusCode : 0;
  // The client's leaving is the likely cause of a later error, and must not make the work free.
  if (end === "cancelled" && !hadHeaders && status >= 500) status = 0;
  const values = { ...sent.values, ...toValues("header", response.getHeaders()) };
  // An error handler may have recovered with a whole response of its own.
  const hasRecovered = status < 400 && !sent.hasOutput;
  const hasFailed = end === "complete" && ((exit === "threw" && !hasRecovered) || status === 500);
  await admission.settle(hasFailed ? "failed" : end, { ...sent, status, values });
}

/** Wraps the handlers of the request's route, and of those that Express assigns to it later. */
function watchHandlers(request: Request): void {
  calls.set(request, []);
  let current: IRoute | undefined;
  const set = (route?: IRoute) => {
    current = route;
    // Express knows an error handler by its four parameters.
    for (const layer of route?.stack ?? [])
      if (layer.handle.length < 4 && !wrappers.has(layer.handle)) layer.handle = wrap(layer.handle);
  };
  set(request.route as IRoute | undefined);
  Object.defineProperty(request, "route", { get: () => current, set, configurable: true });
}

function wrap(handler: RequestHandler): RequestHandler {
  const run = async (...[request, response, next]: Parameters<RequestHandler>): Promise<Exit> => {
    try {
      const result = handler(request, response, next);
      await result;
      return result instanceof Promise && isClosed(response) ? "gave_up" : "returned";
    } catch (error) {
      // An exception after the response's end changes no charge.
      const exit = response.writableEnded ? "returned" : "threw";
      next(toError(error));
      return exit;
    }
  };
  const wrapper: RequestHandler = (request, response, next) => {
    const list = calls.get(request);
    if (!list) return handler(request, response, next);
    // The handler may call the next one at once, which must come later in the list.
    const at = list.length;
    void list.splice(at, 0, run(request, response, next));
  };
  wrappers.add(wrapper);
  return wrapper;
}

/** Shows `see` the first argument of each call of a method. */
export function spy<T extends object>(target: T, name: keyof T, see: (first: unknown) => unknown) {
  const method = target[name] as (...args: unknown[]) => unknown;
  Reflect.set(target, name, (...args: unknown[]) => {
    see(args[0]);
    return method.apply(target, args);
  });
}

/** `next(undefined)` and `next("route")` would let the request pass. */
export function toError(thrown: unknown): unknown {
  return thrown && typeof thrown === "object" ? thrown : new Error(String(thrown));
}
