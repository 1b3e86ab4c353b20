// The admin API's requests and results, in camel case. Times are RFC 3339.

import type { Optional } from "./types.js";

/** Absent fields stay as they are, and null removes a value. */
export type ClientChange = Optional<{
  tier: string | null;
  status: "active" | "suspended";
  billingDay: number | null;
  /** The client's own quotas, such as `{ monthly: "250000", rate: "50/s" }`. */
  limits: Record<string, string | null>;
  labels: Record<string, string | null>;
  providers: string[];
}>;

export interface ClientRecord {
  name: string;
  tier: string | null;
  status: "active" | "suspended";
  billingDay: number | null;
  limits: Record<string, string>;
  labels: Record<string, string>;
  providers: string[];
  createdAt: string;
  changedAt: string;
  /** Likely mistakes, such as a tier that is not configured. */
  warnings: string[];
}

export type KeyOptions = Optional<{
  name: string;
  user: string;
  tier: string;
  roles: string[];
  scopes: string[];
  limits: Record<string, string>;
  expiresSeconds: number;
  /** Makes your own repeats return the same key, such as an order's ID. Default: random. */
  idempotencyKey: string;
}>;

export type RotateOptions = Optional<{
  /** How long the previous secret stays valid. Default: one day. */
  overlapSeconds: number;
  idempotencyKey: string;
}>;

export interface ApiKey {
  id: string;
  client: string;
  name: string;
  user: string | null;
  tier: string | null;
  status: "active" | "suspended" | "revoked";
  roles: string[];
  scopes: string[];
  limits: Record<string, string>;
  createdAt: string;
  expiresAt: string | null;
  isExpired: boolean;
  warnings: string[];
}

export interface IssuedKey extends ApiKey {
  /** The key for your customer. Logging, spreading and `JSON.stringify` leave it out. */
  readonly secret: string;
}

export interface Credits {
  /** The name of a limit with `window: never`. */
  limit: string;
  /** Negative to remove credits. */
  amount: number;
  /** Makes your own repeats count once, such as a payment's ID. Default: random. */
  id?: string | undefined;
}

export interface Balance {
  /** Negative for a debt. */
  balance: number;
  /** Whether an earlier attempt or call had the same `id`. */
  repeated: boolean;
  warnings: string[];
}

export interface UsageRow {
  limit: string;
  /** The counter's other values, such as `route=orders`. */
  of: string;
  /** The quota. */
  number: number;
  hits: number;
  held: number;
  remaining: number;
  resetAfterSeconds: number;
  debt?: number;
  /** If true, `number` and `remaining` do not apply. */
  unlimited?: boolean;
}

export type HistoryQuery = Optional<{
  client: string;
  /** The limit's name. */
  name: string;
  /** A year, month or day, such as `2026-11`. Default: all. */
  period: string;
  by: "window" | "day" | "tier";
}>;

export interface UsageTotal {
  client: string | null;
  limit: string;
  of: string;
  date: string;
  start: string | null;
  end: string | null;
  used: number;
  /** The part of `used` that no response reported. */
  estimated: number;
  /** Whether the window has ended. */
  closed: boolean;
  tier: string | null;
  quota: number | null;
  labels: Record<string, string>;
}
