// The contract between the shell and its pages, and the fields of the admin API's responses that
// the checked files read. `server/admin-api/src/view/` documents them. Browsers never load this file.

export type Child = Node | string | number | false | null | undefined | Child[];

/** The values of a form's fields, or the parameters of a URL. */
export type Values = Record<string, string>;

export interface Context {
  /** The parameters of the page's URL. */
  search: Values;
  /** Shows the same page with other parameters. It clears the notice, unless told to keep it. */
  go(search: Values, keepsNotice?: boolean): void;
  /** Whether the session has this role. */
  may(role: string): boolean;
  redraw(): void;
  /** Redraws after `work`, or shows why it failed. */
  load(work: Promise<unknown>): Promise<void>;
}

export interface Page {
  /** Replaces the page's name as its heading. */
  title?: string;
  /** The parameters of /v1/activity. */
  stream: Record<string, unknown>;
  /** Forms, which updates leave alone. */
  controls?: Node;
  /** Sees each answer once. */
  receive?(activity: Activity): void;
  /** Gets the newest answer. */
  draw(activity: Activity): Child;
}

export interface Activity {
  nodes: { name: string; config_hash: string }[];
  counters?: NearCounter[];
  decisions?: Decision[];
  events?: LogEvent[];
  cut?: string[];
  cursor: string;
}

export interface Traffic {
  allowed: number[];
  denied: number[];
  allowed_per_30s?: number[];
  denied_per_30s?: number[];
}

export interface LogEvent {
  at: string;
  node: string;
  level: string;
  event: string;
  text: string;
}

/** What a counter or a decision is about. */
export interface Descriptor {
  domain?: string | null;
  entries?: { key: string; value: string }[] | null;
}

export interface Decision extends Descriptor {
  at: string;
  reason?: string;
  subject: string;
  route?: string;
  address?: string;
  caller?: { client?: string; user?: string };
  limit?: string;
}

export interface NearCounter extends Descriptor {
  key: string;
  limit: string;
  number: number;
  remaining: number;
  reset_after_seconds: number;
  shadow?: boolean;
  denied_recently?: boolean;
  concurrent?: boolean;
  held?: number;
  debt?: number;
}

export interface Counter extends Descriptor {
  key: string;
  limit: Limit | null;
  remaining: number | null;
  reset_after_seconds: number | null;
  shadow?: boolean;
  debt?: number;
}

/** How a limit refills. */
export interface Refill {
  /** `day`, `week`, `month` or `year`, or `never` for credits. */
  window?: string;
  window_seconds?: number | null;
  algorithm?: string | null;
  concurrent?: boolean;
  unlimited?: boolean;
}

export interface Limit extends Refill {
  domain: string;
  path: string;
  name: string | null;
  limit: number | null;
  time_zone?: string;
  metered?: boolean;
  wait_seconds?: number;
}

/** A row of /v1/usage. */
export interface Quota extends Refill {
  limit: string;
  of: string;
  number: number;
  burst?: number;
  hits: number;
  remaining: number;
  reset_after_seconds: number;
  held: number;
  debt?: number;
  shadow?: boolean;
  banned_until?: string;
  rolled_over?: number;
  overflows_to?: string[];
  thresholds?: string[];
}

/** A row of /v1/usage/balances. */
export interface Balance {
  limit: string;
  of: string;
  expired?: number;
  grants?: { id: string; amount: number; at: string; expires_at?: string; remaining?: number }[];
}

export interface Usage {
  tier: string | null;
  limits: Quota[];
  is_cut: boolean;
  warnings?: string[];
}

export interface UsageTotal {
  limit: string;
  of: string;
  date: string;
  start: string | null;
  used: number;
  estimated: number;
  closed: boolean;
}

export interface Client {
  name: string;
  tier: string | null;
  limits: Values;
  billing_day: number | null;
  labels: Values;
  providers: string[];
  status: string;
  created_at: string;
  trail?: { at: string; who: string; action: string; detail: string }[];
  warnings?: string[];
}

export interface Clients {
  clients: Client[];
  next?: string;
  tiers: string[];
  end_with_node: boolean;
}

export interface Key {
  id: string;
  name: string;
  client: string;
  user: string | null;
  tier: string | null;
  roles: string[];
  scopes: string[];
  limits: Values;
  labels: Values;
  allow_from: string[];
  last_used_at: string | null;
  is_never_used: boolean;
  status: string;
  created_at: string;
  expires_at: string | null;
  is_expired: boolean;
  secrets: { ends_at: string | null }[];
  warnings?: string[];
}

export interface Keys {
  keys: Key[];
  next?: string;
  end_with_node: boolean;
}
