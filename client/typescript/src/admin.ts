// The calls of a billing backend. They have another listener and token than decisions.

import type {
  ApiKey,
  Balance,
  ClientChange,
  ClientRecord,
  Credits,
  HistoryQuery,
  IssuedKey,
  KeyOptions,
  RotateOptions,
  UsageRow,
  UsageTotal,
} from "./admin-types.js";
import { errorReporter, type OnError, TollgateError, UnavailableError } from "./errors.js";
import { isObject } from "./exchange.js";
import { environment } from "./runtime.js";
import { Transport } from "./transport.js";
import type { TollgateOptions } from "./types.js";
import { text, texts } from "./wire.js";

type Json = Record<string, unknown>;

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
    this.#transport = new Transport(options, {
      endpoints: environment("TOLLGATE_ADMIN_URL") ?? "http://127.0.0.1:6070",
      token: environment("TOLLGATE_ADMIN_TOKEN"),
      timeoutMs: 10_000,
      bytesMax: 16 << 20,
    });
    this.#onError = errorReporter(options.onError);
  }

  /** Creates a client's record, or changes the given fields. */
  async upsertClient(name: string, change: ClientChange = {}): Promise<ClientRecord> {
    const { after } = await this.#call("PUT", `/v1/clients/${segment(name)}`, "after", change);
    return readRecord(after) as ClientRecord;
  }

  createKey(client: string, options: KeyOptions = {}): Promise<IssuedKey> {
    return this.#issue("/v1/keys", { ...options, client });
  }

  /** Gives a key a new secret. */
  async rotateKey(id: string, options: RotateOptions = {}): Promise<IssuedKey> {
    return this.#issue(`/v1/keys/${segment(id)}/rotate`, options);
  }

  /** Rejects a key for good. */
  async revokeKey(id: string): Promise<ApiKey> {
    const { after } = await this.#call("PATCH", `/v1/keys/${segment(id)}`, "after", {
      status: "revoked",
    });
    return readRecord(after) as ApiKey;
  }

  /** Returns all of a client's keys, without their secrets. */
  async listKeys(client: string): Promise<ApiKey[]> {
    const keys = await this.#list("/v1/keys", "keys", { client: validName(client) });
    return keys.map(readRecord) as ApiKey[];
  }

  async addCredits(client: string, credits: Credits): Promise<Balance> {
    const body = { ...credits, client, id: credits.id ?? crypto.randomUUID() };
    return readRecord(await this.#call("POST", "/v1/credits", "balance", body)) as Balance;
  }

  /** Returns a client's used and remaining quotas now. */
  async usage(client: string): Promise<UsageRow[]> {
    return (await this.#list("/v1/usage", "limits", { client })).map(readFields) as UsageRow[];
  }

  /** Returns the totals of metered limits, for invoices. */
  async usageHistory(query: HistoryQuery = {}): Promise<UsageTotal[]> {
    return (await this.#list("/v1/usage/history", "totals", query)).map(readFields) as UsageTotal[];
  }

  async #issue(path: string, options: Json): Promise<IssuedKey> {
    const body = { ...options, idempotencyKey: options.idempotencyKey ?? crypto.randomUUID() };
    const { issued, key } = await this.#call("POST", path, "key", body);
    return Object.defineProperty(readRecord(issued), "secret", { get: () => key }) as IssuedKey;
  }

  async #list(path: string, field: string, filter: Record<string, string | undefined>) {
    const query = new URLSearchParams();
    for (const [name, value] of Object.entries(filter))
      if (value !== undefined) query.set(name, value);
    const pages: unknown[] = [];
    for (;;) {
      const page = await this.#call("GET", `${path}?${query.toString()}`, field);
      pages.push(page[field]);
      const next = text(page.next);
      if (!next) return pages.flat();
      query.set("after", next);
    }
  }

  /** A response without the `expected` field is not Tollgate's. */
  async #call(method: string, path: string, expected: string, fields?: Json): Promise<Json> {
    const body = fields ? writeFields(fields) : null;
    const result = await this.#transport.call({
      method,
      path,
      body: () => body,
      read: ({ status, json }) => (status < 300 && json[expected] != null ? json : undefined),
    });
    if (result instanceof UnavailableError) throw result;
    const record = [result.after, result.issued].find(isObject) ?? result;
    for (const warning of texts(record.warnings))
      this.#onError(new TollgateError("warning", warning));
    return result;
  }
}

/** A missing name would list every client's keys, and URLs resolve dots even if they are encoded. */
function validName(name: string): string {
  if (name && name !== "." && name !== "..") return name;
  throw new TypeError(`${JSON.stringify(name)} names nothing; give a client's name or a key's ID`);
}

function segment(name: string): string {
  return encodeURIComponent(validName(name));
}

/** Renames only the top level, because the keys of `labels` and `limits` are the user's. */
function writeFields(fields: Json): string {
  const json: Json = {};
  for (const [name, value] of Object.entries(fields)) {
    json[name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)] = value;
  }
  return JSON.stringify(json);
}

function readFields(json: unknown): object {
  const fields: Json = {};
  if (!isObject(json)) return fields;
  for (const [name, value] of Object.entries(json)) {
    if (name.endsWith("_64")) continue;
    fields[name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase())] =
      json[`${name}_64`] ?? value;
  }
  return fields;
}

function readRecord(json: unknown): object {
  return { warnings: [], ...readFields(json) };
}
