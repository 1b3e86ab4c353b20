// Middleware for Express 4 and 5, and for the WebSocket handshakes that Node routes past Express.

import { once } from "node:events";
import { type IncomingMessage, STATUS_CODES } from "node:http";
import { unescape } from "node:querystring";
import type { Duplex } from "node:stream";
import type { NextFunction, Request, Response } from "express";
import { type Call, expectExpress, findAroundExpress, shareCall } from "./calls.js";
import type { Tollgate } from "./client.js";
import { TollgateError } from "./errors.js";
import {
  CLOSED,
  isClosed,
  markClosed,
  settleAtEnd,
  spy,
  toError,
  watchClose,
} from "./express-end.js";
import { hasItems, isList } from "./headers.js";
import {
  admitIncoming,
  encodeHeaders,
  type Layer,
  bufferAhead,
  refund,
  type RouteOptions,
} from "./middleware.js";
import { joinHeaders } from "./session.js";
import { type Paths, withoutOrigin } from "./targets.js";
import type { Admission } from "./types.js";

declare module "http" {
  interface IncomingMessage {
    /** Tollgate's decision. It exists only behind `protect` and `protectUpgrade`. */
    tollgate: Admission;
  }
}

const passed = new WeakMap<IncomingMessage, Layer[]>();
const calls = new WeakMap<IncomingMessage, Call>();

/**
 * Lets only allowed requests pass, with their decision in `request.tollgate`. Slots are held until
 * both the response and the route's handlers have ended.
 */
export function protect(tollgate: Tollgate, route: string | RouteOptions<[Request]> = {}) {
  expectExpress();
  const run = async (request: Request, response: Response, next: NextFunction) => {
    // A pipelined response never learns that its client has left, so it first waits for its turn.
    if (response.socket === null) await once(response, "socket");
    if (response.writableEnded) return;
    const layers = layersOf(request);
    const outer = findAroundExpress(request);
    if (!calls.has(request)) follow(request, response, layers, outer);
    if (outer?.handler) takeOver(outer, request, response, layers);
    const start = layers.length;
    const left = new AbortController();
    const leave = () => {
      left.abort();
      void refund(isServed(response) ? layers.slice(start) : layers);
    };
    if (hasLeft(request, response)) {
      leave();
      return;
    }
    response.prependOnceListener(CLOSED, leave);
    const { hostname, headers } = request;
    const decision = await admitIncoming(tollgate, route, [request], layers, {
      method: request.method,
      scheme: /^(https|wss)$/i.test(request.protocol) ? "https" : "http",
      // `hostname` follows "trust proxy", but lacks the port.
      host: headers.host?.startsWith(`${hostname}:`) ? headers.host : hostname,
      path: request.originalUrl,
      rewritten: rewrittenPath(request),
      headers: allHeaders(request),
      ip: request.ip,
      signal: left.signal,
    }).finally(bufferAhead(request));
    response.off(CLOSED, leave);
    // Other middleware, such as a timeout, may have responded meanwhile.
    if (!decision || response.headersSent) {
      leave();
      return;
    }
    if (!decision.allowed) void refund(layers);
    else if (decision.held) void settleAtEnd(decision, request, response);
    const { status, body } = decision.response;
    addHeaders(response, decision.response.headers);
    if (!decision.allowed) return response.status(status).end(Buffer.from(body));
    request.tollgate = decision;
    next();
  };
  // This names no `Request`, so Express still infers `params` for the handlers after it.
  return (request: IncomingMessage, response: unknown, next: NextFunction): void => {
    const fail = (error: unknown) => next(toError(error));
    run(request as Request, response as Response, next).catch(fail);
  };
}

/** Returns a listener for a server's `upgrade` event. Slots are held until the socket closes. */
export function protectUpgrade(
  tollgate: Tollgate,
  route: string | RouteOptions<[IncomingMessage]>,
  handler: (request: IncomingMessage, socket: Duplex, head: Buffer) => unknown,
): typeof handler {
  return async (request, socket, head) => {
    // Node has removed its own listener, so a reset would end the process.
    socket.on("error", () => socket.destroy());
    const closed = new Promise((resolve) => socket.once("close", resolve));
    const layers = layersOf(request);
    let decision, status: number | undefined;
    try {
      decision = await admitIncoming(tollgate, route, [request], layers, {
        method: request.method,
        scheme: "encrypted" in socket ? "https" : "http",
        host: request.headers.host,
        path: request.url ?? "/",
        headers: allHeaders(request),
        ip: request.socket.remoteAddress,
      });
      if (!decision?.allowed || !socket.readable) void refund(layers);
      if (decision && !decision.allowed) await refuse(socket, request.method, decision.response);
      if (!decision?.allowed || !socket.readable) return;
      // The handler may refuse the handshake, and only its status line shows that.
      for (const method of ["write", "end"] as const)
        spy(socket, method, (chunk) => (status ??= Number(String(chunk).split(" ", 2)[1])));
      request.tollgate = decision;
      await Promise.all([handler(request, socket, head), closed]);
      await decision.settle(status ? "complete" : "cancelled", { status });
    } catch (error) {
      if (decision?.allowed) void decision.settle("failed", { status, hasOutput: true });
      else void refund(layers);
      const message = `closed a connection whose handler threw ${String(error)}`;
      tollgate.reportError(new TollgateError("upgrade_failed", message));
    } finally {
      socket.destroy();
    }
  };
}

function layersOf(request: IncomingMessage): Layer[] {
  const layers = passed.get(request) ?? [];
  passed.set(request, layers);
  return layers;
}

/** Shares a request's `layers` with the Fetch-style handlers inside Express. */
function follow(request: Request, response: Response, layers: Layer[], outer?: Call): void {
  const left = new AbortController();
  const onInnerEnd = () => {
    if (isClosed(response) && call.isInnerRefused && !isServed(response)) void refund(layers);
  };
  const { signal } = left;
  const call: Call = { outer, line: request, incoming: request, signal, layers, onInnerEnd };
  call.isRunning = true;
  calls.set(request, call);
  if (hasLeft(request, response)) return;
  watchClose(request, response);
  const unshare = shareCall(call);
  response.once(CLOSED, () => {
    if (!response.writableEnded) left.abort();
    unshare();
    onInnerEnd();
  });
}

/** A Fetch-style handler around Express sees neither its response nor how long its handlers run. */
function takeOver(outer: Call, request: Request, response: Response, layers: Layer[]): void {
  outer.isInnerRefused = false;
  if (outer.incoming !== request) {
    // An adapter that has made its own request drops it after an error, and ends nothing.
    const drop = () => markClosed(response, true);
    outer.served?.then(({ status }) => status >= 500 && !response.headersSent && drop(), drop);
  }
  for (const at of outer.layers.filter((at) => !layers.includes(at))) {
    layers.push(at);
    if (!at.admission.held || hasLeft(request, response)) continue;
    at.isHandedOver = true;
    at.admission.keep?.(Promise.resolve(outer.served));
    void settleAtEnd(at.admission, request, response);
  }
}

function hasLeft({ socket }: Request, response: Response): boolean {
  return isClosed(response) || socket.destroyed;
}

/** Other middleware, such as an error handler, may serve a request after its refusal. */
function isServed(response: Response): boolean {
  return response.headersSent && response.statusCode < 400;
}

/** Returns the target that Express routes by, if more than mounts and decoding have changed it. */
function rewrittenPath({ originalUrl, baseUrl, url }: Request): Paths | undefined {
  if (baseUrl + url === originalUrl) return undefined;
  const pathOf = (target: string) => withoutOrigin(target).replace(/\?.*/s, "");
  const sent = pathOf(originalUrl);
  // A mount adds a slash if nothing else is left.
  const isSlashAdded = baseUrl && pathOf(url) === "/" && !sent.endsWith("/");
  const routed = baseUrl + withoutOrigin(url).slice(isSlashAdded ? 1 : 0);
  if ([sent, unescape(sent)].includes(pathOf(routed))) return undefined;
  return { path: routed.replace(/[^!-~]+/g, encodeURI) };
}

/** Lists keep the items of earlier middleware. */
function addHeaders(response: Response, headers: Record<string, string>): void {
  for (const [name, value] of encodeHeaders(headers)) {
    const earlier = response.getHeader(name);
    if (earlier === undefined || !isList(name)) {
      response.setHeader(name, value);
      continue;
    }
    // `appendHeader` would change an array that the application may use for every response.
    const lines = [earlier].flat().map(String);
    if (!hasItems(lines.join(", "), value)) response.setHeader(name, [...lines, value]);
  }
}

/** The headers as earlier middleware left them, with the lines that Node drops as duplicates. */
function allHeaders({ headers, headersDistinct }: IncomingMessage) {
  const dropped = Object.entries({ ...headersDistinct }).filter(
    ([name, lines = []]) => lines.length > 1 && headers[name] === lines[0],
  );
  return joinHeaders({ ...headers, ...Object.fromEntries(dropped) });
}

function refuse(socket: Duplex, method: unknown, { status, headers, body }: Admission["response"]) {
  const all = { ...headers, connection: "close", "content-length": Buffer.byteLength(body) };
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`);
  const head = `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ""}\r\n${lines.join("")}\r\n`;
  return new Promise<void>((resolve) =>
    socket.end(method === "HEAD" ? head : head + body, resolve),
  );
}
