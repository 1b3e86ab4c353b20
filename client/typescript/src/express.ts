// Middleware for Express 4 and 5, and for the WebSocket handshakes that Node routes past Express.

import { once } from "node:events";
import { type IncomingMessage, STATUS_CODES } from "node:http";
import type { Duplex } from "node:stream";
import type { NextFunction, Request, Response } from "express";
import type { Tollgate } from "./client.js";
import { TollgateError } from "./errors.js";
import { settleAtEnd, spy, toError } from "./express-end.js";
import { admitIncoming, encodeHeaders, type RouteOptions } from "./middleware.js";
import { joinHeaders } from "./session.js";
import type { Admission } from "./types.js";

declare module "http" {
  interface IncomingMessage {
    /** Tollgate's decision. It exists only behind `protect` and `protectUpgrade`. */
    tollgate: Admission;
  }
}

/**
 * Lets only allowed requests pass, with their decision in `request.tollgate`. Slots are held until
 * both the response and the route's handlers have ended.
 */
export function protect(tollgate: Tollgate, route: string | RouteOptions<[Request]> = {}) {
  const run = async (request: Request, response: Response, next: NextFunction) => {
    // A pipelined response never learns that its client has left, so it first waits for its turn.
    if (response.socket === null) await once(response, "socket");
    if (response.destroyed || request.socket.destroyed) return;
    const left = new AbortController();
    const leave = () => left.abort();
    response.once("close", leave);
    const { hostname, headers } = request;
    const decision = await admitIncoming(tollgate, route, [request], {
      method: request.method,
      scheme: /^(https|wss)$/i.test(request.protocol) ? "https" : "http",
      // `hostname` follows "trust proxy", but lacks the port.
      host: headers.host?.startsWith(`${hostname}:`) ? headers.host : hostname,
      path: request.originalUrl,
      headers: allHeaders(request),
      ip: request.ip,
      signal: left.signal,
    });
    response.off("close", leave);
    // Other middleware, such as a timeout, may have responded meanwhile.
    if (decision?.allowed && response.headersSent) await decision.settle("not_started");
    if (!decision || response.headersSent) return;
    if (decision.allowed && decision.held) void settleAtEnd(decision, request, response);
    const { status, body } = decision.response;
    for (const line of encodeHeaders(decision.response.headers)) response.setHeader(...line);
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
    let decision, status: number | undefined;
    try {
      decision = await admitIncoming(tollgate, route, [request], {
        method: request.method,
        scheme: "encrypted" in socket ? "https" : "http",
        host: request.headers.host,
        path: request.url ?? "/",
        headers: allHeaders(request),
        ip: request.socket.remoteAddress,
      });
      if (decision && !decision.allowed) await refuse(socket, decision.response);
      else if (!socket.readable) await decision?.settle("not_started");
      if (!decision?.allowed || !socket.readable) return;
      // The handler may refuse the handshake, and only its status line shows that.
      for (const method of ["write", "end"] as const)
        spy(socket, method, (chunk) => (status ??= Number(String(chunk).split(" ", 2)[1])));
      request.tollgate = decision;
      await Promise.all([handler(request, socket, head), closed]);
      await decision.settle(status ? "complete" : "cancelled", { status });
    } catch (error) {
      if (decision?.allowed) void decision.settle("failed", { status, hasOutput: true });
      const message = `closed a connection whose handler threw ${String(error)}`;
      tollgate.reportError(new TollgateError("upgrade_failed", message));
    } finally {
      socket.destroy();
    }
  };
}

/** `headers` drops a second `Authorization`, but adapters for serverless platforms fill only it. */
function allHeaders({ headers, headersDistinct }: IncomingMessage) {
  // Earlier middleware may have replaced a header, and the handler reads the new value.
  const repeated = Object.entries({ ...headersDistinct }).filter(
    ([, lines]) => lines?.length !== 1,
  );
  return joinHeaders({ ...headersDistinct, ...headers, ...Object.fromEntries(repeated) });
}

function refuse(socket: Duplex, { status, headers, body }: Admission["response"]) {
  const all = { ...headers, connection: "close", "content-length": Buffer.byteLength(body) };
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`);
  const head = `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ""}\r\n${lines.join("")}\r\n`;
  return new Promise<void>((resolve) => socket.end(head + body, resolve));
}
