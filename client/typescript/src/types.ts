// The requests and results of the decision calls.

import type { TollgateError, UnavailableError } from "./errors.js";

/** Like `Partial`, but also accepts `undefined` under `exactOptionalPropertyTypes`. */
export type Optional<T> = { [Key in keyof T]?: T[Key] | undefined };

export type ConnectionOptions = Optional<{
  /** The URLs of nodes, as a list or separated by commas. */
  endpoints: string | readonly string[];
  /** The service's own token, from `tollgate admin token create`. */
  token: string;
  /** The deadline of a call, with all its retries. */
  timeoutMs: number;
  /** Replaces the global `fetch`, for a private CA, a client certificate or a test. */
  fetch: (url: string, init: RequestInit) => Promise<Response>;
}>;

export interface TollgateOptions extends ConnectionOptions {
  /** Receives outages and failures of background work. Default: a throttled `console.warn`. */
  onError?: ((error: TollgateError) => unknown) | undefined;
}

/** A `Headers`, other pairs of name and value, or an object such as Node's `headersDistinct`. */
export type HeadersLike =
  | Iterable<readonly [string, string]>
  | Readonly<Record<string, string | readonly string[] | undefined>>;

export type AuthorizeRequest = Optional<{
  /** The route's ID in tollgate.yaml. Without it, `method`, `host` and `path` select the route. */
  route: string;
  method: string;
  scheme: string;
  host: string;
  /** The path and the query as the client sent them, not decoded. */
  path: string;
  /** The request's headers, with its credentials. */
  headers: HeadersLike;
  /** The client's IP address. */
  ip: string;
  /** The client's certificate as PEM, which you have verified. */
  certificate: string;
  /** Values that only you know, named `context:NAME` or `body:/POINTER`. */
  values: Record<string, string>;
  /** Whether to return `identity.claims`. */
  claims: boolean;
  /** Cancels the call, which then rejects with the signal's reason. */
  signal: AbortSignal;
}>;

/** The verified sender of a request. */
export interface Identity {
  provider: string;
  user: string | undefined;
  email: string | undefined;
  client: string | undefined;
  /** The ID of the API key, which is no secret. */
  keyId: string | undefined;
  tier: string | undefined;
  roles: string[];
  scopes: string[];
  /** Whether the request has no credential, on a route that allows that. */
  anonymous: boolean;
  claims: Record<string, unknown> | undefined;
}

export interface LimitStatus {
  allowed: boolean;
  /** `name`, `limit` and `windowSeconds` are undefined if the quota is unlimited. */
  name: string | undefined;
  limit: number | undefined;
  windowSeconds: number | undefined;
  remaining: number;
  resetAfterSeconds: number | undefined;
}

/** A response for your client. `new Response(response.body, response)` converts it. */
export interface HttpResponse {
  status: number;
  headers: Record<string, string>;
  body: string;
}

/** Tokens, or other units. Fractions are rounded up. */
export type Usage = Optional<{
  input: number;
  output: number;
  cacheRead: number;
  cacheWrite: number;
  reasoning: number;
  model: string;
}>;

export type Report = Optional<{
  usage: Usage;
  /** Parts of the response, named `header:NAME`, `trailer:NAME` or `body:/POINTER`. */
  values: Record<string, string>;
  /** The response's status. The middleware reports it for you. */
  status: number;
}>;

interface DecisionFields {
  route: string | undefined;
  /** The decision's ID in Tollgate's log. */
  decisionId: string | undefined;
  limits: LimitStatus[];
  /** The response to send. If the request is allowed, add only its headers to your own. */
  response: HttpResponse;
}

export interface Allowed extends DecisionFields {
  outcome: "allowed";
  allowed: true;
  identity: Identity;
}

export interface Denied extends DecisionFields {
  outcome: "denied";
  allowed: false;
  /** A code such as `expired_key`. For your logs, not for your client. */
  reason: string | undefined;
}

export interface Unavailable extends DecisionFields {
  outcome: "unavailable";
  allowed: false;
  cause: UnavailableError;
}

/** Test `allowed`: like every object, a decision itself is always truthy. */
export type Decision = Allowed | Denied | Unavailable;

/** An allowed request while it runs. */
export interface Admission extends Allowed {
  /** Records what the request cost. A later value replaces an earlier one of the same name. */
  report: (report: Report) => void;
}

export type RequestEnd = "complete" | "failed" | "cancelled" | "not_started";

/** What a settlement reads of your response. */
export interface ResponseSummary {
  status: number;
  /** Whether some of the body was sent. A failure before that costs no estimate. */
  hasOutput?: boolean;
  header?: (name: string) => string | null | undefined;
  trailer?: (name: string) => string | null | undefined;
}

/** An admission that you must end yourself. */
export interface OpenAdmission extends Admission {
  /** Whether the request holds slots or estimates. If not, `settle` does nothing. */
  held: boolean;
  /** Frees the slots and charges the costs. The first call counts, and none rejects. */
  settle: (end: RequestEnd, response?: ResponseSummary) => Promise<void>;
}

/** A named limit of tollgate.yaml. */
export interface Limit {
  name: string;
  /** One value for each key of the limit's `by`. */
  values?: Record<string, string> | undefined;
  /** Needs the permission `tiers`. */
  tier?: string | undefined;
  /** Replaces the call's `hits` for this limit. In a reservation, it is a fixed cost. */
  hits?: number | undefined;
}

export type CheckOptions = Optional<{
  /** Default: 1. */
  hits: number;
  /** Whether `allowed` is true in an outage. `outcome` is still `unavailable`. */
  failOpen: boolean;
  /** Cancels the call, which then rejects with the signal's reason. */
  signal: AbortSignal;
}>;

/** Test `allowed`: like every object, a result itself is always truthy. */
export type CheckResult = {
  /** One status for each limit, in order. Empty in an outage. */
  limits: LimitStatus[];
  /** The rate-limit headers for your own response. */
  headers: Record<string, string>;
} & (
  | { outcome: "allowed"; allowed: true }
  | {
      outcome: "denied";
      allowed: false;
      retryAfterSeconds: number | undefined;
      response: HttpResponse;
    }
  | { outcome: "unavailable"; allowed: false; cause: UnavailableError; response: HttpResponse }
  | { outcome: "unavailable"; allowed: true; cause: UnavailableError }
);

/** Reserved hits while their work runs. */
export type Reservation = Extract<CheckResult, { allowed: true }> & {
  /** Sets the hits to charge, also if the work throws afterwards. A fraction is rounded up. */
  setCost: (hits: number) => void;
};

/** A result that has the work's return value if the work was allowed to run. */
export type WithValue<Result, Value> = Result extends { allowed: true }
  ? Result & { value: Value }
  : Result;
