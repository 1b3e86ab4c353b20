// The requests and results of the decision calls. Tollgate's own data keeps the names of its JSON.

import type { TollgateError, UnavailableError } from "./errors.js";

/** Like `Partial`, but also accepts `undefined` under `exactOptionalPropertyTypes`. */
export type Optional<T> = { [Key in keyof T]?: T[Key] | undefined };

export type TollgateOptions = Optional<{
  /** The URLs of nodes, as a list or separated by commas. */
  endpoints: string | readonly string[];
  /** The service's own token, from `tollgate admin token create`. */
  token: string;
  /** The deadline of a call, with all its retries. */
  timeoutMs: number;
  /** Replaces the global `fetch`, for a private CA, a client certificate or a test. */
  fetch: (url: string, init: RequestInit) => Promise<Response>;
  /** Receives outages and failures of background work. Default: a throttled `console.warn`. */
  onError: (error: TollgateError) => unknown;
}>;

/** A `Headers`, other pairs of name and value, or an object such as Node's `headersDistinct`. */
export type HeadersLike =
  | Iterable<readonly [string, string]>
  | Readonly<Record<string, string | number | readonly string[] | undefined>>;

export type AuthorizeRequest = Optional<{
  /** The route's ID in tollgate.yaml. Without it, `method`, `host` and `path` select the route. */
  route: string;
  method: string;
  scheme: string;
  host: string;
  /** The path and the query as the client sent them, not decoded. */
  path: string;
  /** The path and the query with a mount's prefix if `path` lacks it, or else without it. */
  otherPath: string;
  /** The request's headers, with its credentials. */
  headers: HeadersLike;
  /** The client's IP address. */
  ip: string;
  /** The client's certificate as PEM, which you have verified. */
  certificate: string;
  /** Values that only you know, named `context:NAME`, `body` or `body:/POINTER`. */
  values: Record<string, string>;
  /** Whether to return `identity.claims`. */
  claims: boolean;
  /** The `counted` of this request's earlier admissions, joined. Their limits count it once. */
  counted: string;
  /** Cancels the call, which then rejects with the signal's reason. */
  signal: AbortSignal;
}>;

/** The verified sender of a request. */
export interface Identity {
  provider: string;
  user?: string;
  email?: string;
  client?: string;
  /** The ID of the API key, which is no secret. */
  key_id?: string;
  tier?: string;
  roles: string[];
  scopes: string[];
  /** Whether the request has no credential, on a route that allows that. */
  anonymous: boolean;
  claims?: Record<string, unknown>;
}

export interface LimitStatus {
  verdict: "allowed" | "denied";
  /** Absent if the quota is unlimited. */
  limit?: { name: string; limit: number; window_seconds?: number; algorithm?: string };
  remaining: number;
  reset_after_seconds?: number;
}

/** Tokens, or other units. Fractions are rounded up. */
export type Usage = Optional<{
  input: number;
  output: number;
  cache_read: number;
  cache_write: number;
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

interface Result<Outcome, IsAllowed> {
  outcome: Outcome;
  allowed: IsAllowed;
  route?: string;
  /** The decision's ID in Tollgate's log. */
  decision_id?: string;
  /** The limits that counted the request. Empty in an outage. */
  statuses: LimitStatus[];
  /** The response to send. If the request is allowed, add only its headers to your own. */
  response: { status: number; headers: Record<string, string>; body: string };
}

export type Allowed = Result<"allowed", true> & { identity: Identity; counted?: string };
/** `reason` is a code such as `expired_key`. It is for your logs, not for your client. */
export type Denied = Result<"denied", false> & { reason?: string };
export type Unavailable = Result<"unavailable", false> & { cause: UnavailableError };
/** An outage that `failOpen` lets pass. */
export type FailedOpen = Result<"unavailable", true> & { cause: UnavailableError };

/** Test `allowed`: like every object, a decision itself is always truthy. */
export type Decision = Allowed | Denied | Unavailable;

/** An allowed request while it runs. */
export interface Admission extends Allowed {
  /** Records what the request cost. A later value replaces an earlier one of the same name. */
  report: (report: Report) => void;
  /** Postpones the settlement until `work` has ended. Only a test's own admission lacks it. */
  keep?: (work: PromiseLike<unknown>) => void;
  /** Whether the request holds slots or estimates. If not, only `not_started` needs a `settle`. */
  held: boolean;
  /**
   * Frees the slots and charges the costs; scopes and middleware do it for you. The first call
   * counts, and none rejects. A failure costs its estimate only if the response `hasOutput`.
   */
  settle: (end: End, response?: Omit<Report, "usage"> & { hasOutput?: boolean }) => Promise<void>;
}

/** How a request ended. */
export type End = "complete" | "failed" | "cancelled" | "not_started";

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
export type CheckResult = Result<"allowed", true> | FailedOpen | Denied | Unavailable;

/** Reserved hits while their work runs. */
export type Reservation = Extract<CheckResult, { allowed: true }> & {
  /** Sets the hits to charge, also if the work throws afterwards. A fraction is rounded up. */
  setCost: (hits: number) => void;
};

/** A result that has the work's return value if the work was allowed to run. */
export type WithValue<R, Value> = R extends { allowed: true } ? R & { value: Awaited<Value> } : R;
