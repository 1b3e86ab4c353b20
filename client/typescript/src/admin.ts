// The calls of a billing backend. Fields have the names of the admin API, and times are RFC 3339.

import { errorReporter, type OnError, TollgateError } from "./errors.js";
import { isObject, type Json, Transport } from "./transport.js";
import type { Optional, TollgateOptions } from "./types.js";

/** A record of the admin API. The OpenAPI document describes the fields that have no type here. */
interface AdminRecord extends Json {
  /** Likely mistakes, such as a tier that is not configured. */
  warnings?: string[];
}

/** In a change, absent fields stay as they are, and null removes a value. */
export interface ClientFields {
  tier: string | null;
  status: "active" | "suspended";
  billing_day: number | null;
  /** The client's own quotas, such as `{ monthly: "250000", rate: "50/s" }`. */
  limits: Record<string, string | null>;
  labels: Record<string, string | null>;
  providers: string[];
}

export interface KeyFields {
  name: string;
  user: string | null;
  tier: string | null;
  roles: string[];
  scopes: string[];
  limits: Record<string, string>;
}

export interface ApiKey extends KeyFields, AdminRecord {
  id: string;
  client: string;
  status: "active" | "suspended" | "revoked";
  created_at: string;
  expires_at: string | null;
}

/** `secret` is for your customer. Logging, spreading and `JSON.stringify` leave it out. */
export type IssuedKey = ApiKey & { readonly secret: string };

/** An `idempotency_key`, such as an order's ID, makes your own repeats return the same key. */
type Issue<Fields> = Optional<Fields & { idempotency_key: string }>;

export interface UsageRow extends AdminRecord {
  limit: string;
  /** The counter's other values, such as `route=orders`. */
  of: string;
  /** The quota. */
  number: number;
  hits: number;
  remaining: number;
  /** If true, `number` and `remaining` do not apply. */
  unlimited?: boolean;
}

export interface UsageTotal extends AdminRecord {
  client: string | null;
  limit: string;
  date: string;
  /** Negative or zero in a correction. */
  used: number;
  /** Whether the row is final. */
  closed: boolean;
  /** Present if the row corrects a closed total. */
  corrected_at?: string;
}

/**
 * Manages customers, with a token of the role `billing`. Retries count once.
 *
 * Calls throw a `RejectedError` or an `UnavailableError`. Warnings also go to `onError`.
 */
export class TollgateAdmin {
  readonly #transport: Transport;
  readonly #onError: OnError;

  /** Defaults: `TOLLGATE_ADMIN_URL` or else http://127.0.0.1:6070, `TOLLGATE_ADMIN_TOKEN`, 10 s. */
  constructor(options: TollgateOptions = {}) {
    this.#transport = new Transport(options, "TOLLGATE_ADMIN");
    this.#onError = errorReporter(options.onError);
  }

  /** Creates a client's record, or changes the given fields. */
  async upsertClient(name: string, change: Optional<ClientFields> = {}) {
    const { after } = await this.#call("PUT", `/v1/clients/${encode(name)}`, change, "after");
    return after as ClientFields & AdminRecord;
  }

  /** Issues a key for a client. */
  async createKey(client: string, options: Issue<KeyFields & { expires_seconds: number }> = {}) {
    return this.#issue("/v1/keys", { ...options, client });
  }

  /** Gives a key a new secret. The previous one stays valid for the overlap, by default a day. */
  async rotateKey(id: string, options: Issue<{ overlap_seconds: number }> = {}) {
    return this.#issue(`/v1/keys/${encode(id)}/rotate`, options);
  }

  /** Rejects a key for good. */
  async revokeKey(id: string): Promise<void> {
    await this.#call("PATCH", `/v1/keys/${encode(id)}`, { status: "revoked" }, "after");
  }

  /** Returns all of a client's keys, without their secrets. */
  async listKeys(client: string): Promise<ApiKey[]> {
    return this.#list(`/v1/keys?client=${encode(client)}`, "keys");
  }

  /** Adds to a limit with `window: never`. An `id`, such as a payment's, counts only once. */
  async addCredits(client: string, credits: { limit: string; amount: number; id?: string }) {
    const body = { ...credits, client, id: credits.id ?? crypto.randomUUID() };
    const result = await this.#call("POST", "/v1/credits", body, "balance");
    return result as { balance: number; repeated: boolean } & AdminRecord;
  }

  /** Returns a client's used and remaining quotas now. */
  async usage(client: string): Promise<UsageRow[]> {
    return this.#list(`/v1/usage?client=${encode(client)}`, "limits");
  }

  /** Returns the totals of metered limits, for invoices. A period is like `2026-11`. */
  async usageHistory(query: Optional<Record<"client" | "name" | "period" | "by", string>> = {}) {
    const pairs = Object.entries(query).flatMap(([name, value]) =>
      value === undefined ? [] : `${name}=${encode(value)}`,
    );
    return this.#list<UsageTotal>(`/v1/usage/history?${pairs.join("&")}`, "totals");
  }

  async #issue(path: string, options: Json): Promise<IssuedKey> {
    const body = { ...options, idempotency_key: options.idempotency_key ?? crypto.randomUUID() };
    const { issued, key } = await this.#call("POST", path, body, "key");
    return Object.defineProperty(issued, "secret", { get: () => key }) as IssuedKey;
  }

  async #list<Item>(path: string, field: string, after = ""): Promise<Item[]> {
    const page = await this.#call("GET", path + after, null, field);
    const items = page[field] as Item[];
    if (!page.next || typeof page.next !== "string") return items;
    return items.concat(await this.#list(path, field, `&after=${encode(page.next)}`));
  }

  /** A response without the `expected` field is not Tollgate's. */
  async #call(method: string, path: string, body: Json | null, expected: string): Promise<Json> {
    const read = (json: Json, { ok }: Response) => (ok && expected in json ? json : undefined);
    const result = await this.#transport.call(path, body, { method, read });
    if (result instanceof TollgateError) throw result;
    const { warnings }: AdminRecord = [result.after, result.issued].find(isObject) ?? result;
    for (const warning of warnings ?? []) this.#onError(new TollgateError("warning", warning));
    return result;
  }
}

/** A missing name would list every client's keys, and URLs resolve dots even if they are encoded. */
function encode(name: string): string {
  if (name && name !== "." && name !== "..") return encodeURIComponent(name);
  throw new TypeError(`${JSON.stringify(name)} names nothing; give a name or an ID`);
}
