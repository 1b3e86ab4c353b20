// Converts between Tollgate's JSON and the public types. Only a well-formed `allowed` allows.

import { UnavailableError } from "./errors.js";
import { isObject, type Reply } from "./exchange.js";
import type {
  Decision,
  HeadersLike,
  HttpResponse,
  Identity,
  LimitStatus,
  Unavailable,
} from "./types.js";

export interface Hold {
  id: string;
  ticket: string;
  reads: string[];
}

export interface Verdict {
  decision: Decision;
  hold?: Hold | undefined;
  delaySeconds?: number | undefined;
}

/** The most holds or sequences that one call takes. */
export const BATCH_MAX = 64;

export function readVerdict({ status, json }: Reply): Verdict | undefined {
  const { verdict, identity } = json;
  const response = readResponse(json.response);
  if (status !== 200 || !response) return undefined;
  const route = text(json.route);
  const decisionId = text(json.decision_id);
  const limits = readStatuses(json.statuses);
  const reason = text(json.reason);
  if (verdict === "denied") {
    return {
      decision: { outcome: verdict, allowed: false, reason, route, decisionId, limits, response },
    };
  }
  if (verdict === "unavailable") {
    const code = reason ?? verdict;
    const cause = new UnavailableError(
      code,
      `Tollgate cannot decide (${code}); check \`tollgate status\``,
    );
    return { decision: { ...unavailable(cause), route, decisionId, limits, response } };
  }
  const hold = readHold(json.hold);
  if (verdict !== "allowed" || !isObject(identity) || (json.hold && !hold)) return undefined;
  return {
    decision: {
      outcome: verdict,
      allowed: true,
      identity: readIdentity(identity),
      route,
      decisionId,
      limits,
      response,
    },
    hold,
    delaySeconds: number(json.delay_seconds),
  };
}

export function unavailable(cause: UnavailableError): Unavailable {
  const response = errorResponse(503, "unavailable", "authorization is unavailable");
  return {
    outcome: "unavailable",
    allowed: false,
    cause,
    route: undefined,
    decisionId: undefined,
    limits: [],
    response,
  };
}

export function errorResponse(status: number, error: string, message: string): HttpResponse {
  const headers = { "content-type": "application/json", "cache-control": "no-store" };
  return { status, headers, body: JSON.stringify({ error, message }) };
}

export function readStatuses(statuses: unknown): LimitStatus[] {
  if (!Array.isArray(statuses)) return [];
  return statuses.filter(isObject).map((status) => {
    const limit = isObject(status.limit) ? status.limit : {};
    return {
      allowed: status.verdict !== "denied",
      name: text(limit.name),
      limit: number(limit.limit_64) ?? number(limit.limit),
      windowSeconds: number(limit.window_seconds),
      remaining: number(status.remaining_64) ?? number(status.remaining) ?? 0,
      resetAfterSeconds: number(status.reset_after_seconds),
    };
  });
}

/** Joins repeated lines, so that Tollgate sees a second credential. */
export function joinHeaders(headers: HeadersLike): Record<string, string> {
  // A client may send a header named `constructor` or `__proto__`.
  const joined = Object.create(null) as Record<string, string>;
  for (const [key, lines] of Symbol.iterator in headers ? headers : Object.entries(headers)) {
    if (lines == null) continue;
    const name = key.toLowerCase();
    const separator = name === "cookie" ? "; " : ", ";
    const value = typeof lines === "string" ? lines : [lines].flat().join(separator);
    const earlier = joined[name];
    joined[name] = earlier === undefined ? value : earlier + separator + value;
  }
  return joined;
}

/** Returns the nearest count that Tollgate accepts, or undefined if the value is no count. */
export function toCount(value: unknown): number | undefined {
  if (typeof value !== "number" || !Number.isFinite(value) || value < 0) return undefined;
  return Math.min(Math.ceil(value), Number.MAX_SAFE_INTEGER);
}

export function text(value: unknown): string | undefined {
  return typeof value === "string" ? value : undefined;
}

export function number(value: unknown): number | undefined {
  return typeof value === "number" ? value : undefined;
}

export function texts(value: unknown): string[] {
  return Array.isArray(value) ? value.filter((item) => typeof item === "string") : [];
}

function readResponse(json: unknown): HttpResponse | undefined {
  if (!isObject(json)) return undefined;
  const { status, headers = {}, body } = json;
  if (typeof status !== "number" || status < 200 || status > 599 || !isObject(headers))
    return undefined;
  return { status, headers: headers as Record<string, string>, body: text(body) ?? "" };
}

function readHold(json: unknown): Hold | undefined {
  if (!isObject(json) || typeof json.id !== "string" || typeof json.ticket !== "string")
    return undefined;
  return { id: json.id, ticket: json.ticket, reads: texts(json.reads) };
}

function readIdentity(json: Record<string, unknown>): Identity {
  return {
    provider: text(json.provider) ?? "",
    user: text(json.user),
    email: text(json.email),
    client: text(json.client),
    keyId: text(json.key_id),
    tier: text(json.tier),
    roles: texts(json.roles),
    scopes: texts(json.scopes),
    anonymous: json.anonymous === true,
    claims: isObject(json.claims) ? json.claims : undefined,
  };
}
