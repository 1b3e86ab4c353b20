// Middleware for Express 4 and 5, and for the WebSocket handshakes that Node routes past Express.

import { type IncomingMessage, STATUS_CODES } from "node:http";
import type { Duplex } from "node:stream";
import type { NextFunction, Request, Response } from "express";
import type { Tollgate } from "./client.js";
import { TollgateError } from "./errors.js";
import { admitIncoming, encodeBytes, ORPHAN_MS, type RouteOptions } from "./middleware.js";
import type { Admission, HeadersLike, HttpResponse, OpenAdmission, RequestEnd } from "./types.js";
import { joinHeaders } from "./wire.js";

declare global {
  // eslint-disable-next-line @typescript-eslint/no-namespace -- Express is extended only this way.
  namespace Express {
    interface Request {
      /** Tollgate's decision. It exists only behind `protect`. */
      tollgate: Admission;
    }
  }
}

export type ProtectOptions = RouteOptions<Request>;
export type UpgradeOptions = RouteOptions<IncomingMessage>;

type Handler = (request: Request, response: Response, next: NextFunction) => unknown;
/** It names no `Request`, so Express still infers `params` for the handlers after it. */
type Middleware = (request: IncomingMessage, response: unknown, next: NextFunction) => void;

/**
 * Lets only allowed requests pass, with their decision in `request.tollgate`.
 *
 * Express does not tell middleware when a later handler ends. Pass that `handler` here to hold
 * slots until its promise settles, also after the client has left.
 */
export function protect(
  tollgate: Tollgate,
  route: string | ProtectOptions = {},
  handler?: Handler,
): Middleware {
  const options = typeof route === "string" ? { route } : route;
  const run = async (request: Request, response: Response, next: NextFunction) => {
    const left = new AbortController();
    let isAdmitting = true;
    const closed = whenClosed(request, response).then(() => {
      if (isAdmitting) left.abort();
    });
    let decision;
    try {
      decision = await admitIncoming(tollgate, options, request, {
        method: request.method,
        scheme: /^(https|wss)$/i.test(request.protocol) ? "https" : "http",
        host: hostOf(request),
        path: request.originalUrl,
        headers: headerLines(request),
        ip: request.ip,
        signal: left.signal,
      });
    } catch (error) {
      if (left.signal.aborted) return;
      throw error;
    }
    isAdmitting = false;
    // Other middleware, such as a timeout, may have responded meanwhile.
    if (response.headersSent) {
      if (decision.allowed) await decision.settle("not_started");
      return;
    }
    const proceed = () => {
      for (const [name, value] of Object.entries(decision.response.headers))
        response.setHeader(name, encodeBytes(value));
      if (!decision.allowed)
        return response.status(decision.response.status).end(Buffer.from(decision.response.body));
      request.tollgate = decision;
      if (handler) return handler(request, response, next);
      next();
      return undefined;
    };
    if (decision.allowed && decision.held)
      await runHeld(decision, response, { closed, proceed, next });
    else await proceed();
  };
  return (request, response, next) => {
    run(request as Request, response as Response, next).catch((error: unknown) =>
      next(toError(error)),
    );
  };
}

/** Returns a listener for a server's `upgrade` event. Slots are held until the socket closes. */
export function protectUpgrade(
  tollgate: Tollgate,
  route: string | UpgradeOptions,
  handler: (
    request: IncomingMessage & { tollgate: Admission },
    socket: Duplex,
    head: Buffer,
  ) => unknown,
): (request: IncomingMessage, socket: Duplex, head: Buffer) => void {
  const options = typeof route === "string" ? { route } : route;
  const run = async (request: IncomingMessage, socket: Duplex, head: Buffer) => {
    const closed = new Promise((resolve) => socket.once("close", resolve));
    const decision = await admitIncoming(tollgate, options, request, {
      method: request.method,
      scheme: "encrypted" in socket ? "https" : "http",
      host: request.headers.host,
      path: request.url ?? "/",
      headers: headerLines(request),
      ip: request.socket.remoteAddress,
    });
    if (!decision.allowed) {
      refuseUpgrade(socket, decision.response);
    } else if (!socket.readable) {
      socket.destroy();
      await decision.settle("not_started");
    } else {
      try {
        await handler(Object.assign(request, { tollgate: decision }), socket, head);
      } catch (error) {
        void decision.settle("failed");
        throw error;
      }
      await closed;
      await decision.settle("complete", { status: 101 });
    }
  };
  return (request, socket, head) => {
    // Node has removed its own listener, so a reset would end the process.
    socket.on("error", () => socket.destroy());
    run(request, socket, head).catch((cause: unknown) => {
      socket.destroy();
      const error = new TollgateError(
        "upgrade_failed",
        `closed a connection whose handler threw ${String(cause)}`,
      );
      tollgate.reportError(Object.assign(error, { cause }));
    });
  };
}

interface Steps {
  closed: Promise<void>;
  proceed: () => unknown;
  next: NextFunction;
}

/** Settles when both the response and the handler have ended. */
async function runHeld(
  admission: OpenAdmission,
  response: Response,
  { closed, proceed, next }: Steps,
) {
  const sent = watchOutput(response);
  // Node hides the headers of `writeHead` from `getHeader` unless one was set before.
  response.setHeader("x-tollgate", "").removeHeader("x-tollgate");
  const { socket } = response.req;
  const wasComplete = closed.then(() => response.writableEnded);
  let hasFailed = false;
  let hasReturned;
  try {
    const running = proceed();
    await running;
    hasReturned = running instanceof Promise;
  } catch (error) {
    // An exception after the response's end, or after the client has left, changes no charge.
    hasFailed = !response.destroyed && !response.writableEnded;
    hasReturned = true;
    next(toError(error));
  }
  let end: RequestEnd = hasFailed ? "failed" : "cancelled";
  if (await wasComplete) {
    // A 500 is all that middleware sees of a later handler's exception.
    end = hasFailed || response.statusCode === 500 ? "failed" : "complete";
  } else if (!hasReturned && !response.headersSent && !response.writableEnded) {
    // The handler is still at work, and a client must not escape its limit by leaving.
    await whenEnded(response);
  } else if (response.headersSent && !socket.readableEnded && !socket.errored) {
    // The client did not leave: Express closes the socket for an exception after the headers.
    end = "failed";
  }
  await admission.settle(end, {
    status: response.headersSent || response.writableEnded ? response.statusCode : 0,
    header: (name) => response.getHeader(name)?.toString(),
    trailer: (name) => sent.trailers[name],
    hasOutput: sent.hasOutput,
  });
}

function whenClosed({ socket }: Request, response: Response): Promise<void> {
  return new Promise((resolve) => {
    const close = () => {
      socket.off("close", close);
      resolve();
    };
    response.once("close", close);
    // A pipelined response that still waits for its turn gets no event of its own.
    if (!response.socket) socket.once("close", close);
    if (socket.destroyed || response.destroyed) close();
  });
}

/** Wraps `end`, because a closed response emits no more events. */
function whenEnded(response: Response): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ORPHAN_MS).unref();
    const end = response.end.bind(response) as (...args: unknown[]) => Response;
    response.end = (...args: unknown[]) => {
      clearTimeout(timer);
      resolve();
      return end(...args);
    };
  });
}

/** Wraps `write` and `addTrailers`, because Node has no way to ask what they have sent. */
function watchOutput(response: Response) {
  const trailers: Record<string, string> = {};
  const sent = { trailers, hasOutput: false };
  const write = response.write.bind(response) as (...args: unknown[]) => boolean;
  response.write = (...args: unknown[]) => {
    sent.hasOutput ||= args[0] !== "";
    return write(...args);
  };
  const add = response.addTrailers.bind(response);
  response.addTrailers = (headers) => {
    add(headers);
    Object.assign(trailers, joinHeaders(headers as HeadersLike));
  };
  return sent;
}

/** `request.headers` drops a second `Authorization`, which Tollgate must see. */
function headerLines({ rawHeaders, headers }: IncomingMessage): [string, string][] {
  // Adapters for serverless platforms fill only `headers`.
  if (rawHeaders.length === 0) return Object.entries(joinHeaders(headers));
  const lines: [string, string][] = [];
  for (let at = 0; at < rawHeaders.length; at += 2)
    lines.push([rawHeaders[at] ?? "", rawHeaders[at + 1] ?? ""]);
  return lines;
}

/** `hostname` follows "trust proxy", but lacks the port. */
function hostOf({ hostname, headers: { host } }: Request): string {
  return host?.startsWith(`${hostname}:`) ? host : hostname;
}

/** `next(undefined)` and `next("route")` would let the request pass. */
function toError(thrown: unknown): unknown {
  return thrown && typeof thrown === "object" ? thrown : new Error(String(thrown));
}

function refuseUpgrade(socket: Duplex, { status, headers, body }: HttpResponse): void {
  const all = { ...headers, connection: "close", "content-length": Buffer.byteLength(body) };
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`);
  socket.end(
    `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ""}\r\n${lines.join("")}\r\n${body}`,
    () => socket.destroy(),
  );
}
