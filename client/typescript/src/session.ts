// Numbers the calls of `authorize`, so that retries count once and failed calls leave the bill.

import { UnavailableError } from "./errors.js";
import type { Outbox } from "./outbox.js";
import type { Transport } from "./transport.js";
import type { AuthorizeRequest } from "./types.js";
import { BATCH_MAX, joinHeaders, readVerdict, unavailable, type Verdict } from "./wire.js";

export class Session {
  readonly #transport: Transport;
  readonly #outbox: Outbox;
  /** The sequences in flight or yet to be abandoned. A set keeps them in ascending order. */
  readonly #open = new Set<number>();
  readonly #toAbandon = new Set<number>();
  #id: string | undefined;
  #sequence = 0;

  constructor(transport: Transport, outbox: Outbox) {
    this.#transport = transport;
    this.#outbox = outbox;
  }

  async authorize(request: AuthorizeRequest, isScoped: boolean): Promise<Verdict> {
    const startedAt = performance.now();
    // Workers refuse to make random numbers while a module loads.
    const session = (this.#id ??= crypto.randomUUID());
    const sequence = ++this.#sequence;
    const attempt = { session, sequence, oldest: sequence, is_retry: false };
    const body = writeRequest(request, isScoped, attempt);
    const seen: { inDoubt: boolean; verdict?: Verdict } = { inDoubt: false };
    this.#open.add(sequence);
    try {
      if (isScoped) await this.#outbox.settled();
      const result = await this.#transport.call<Verdict>({
        path: "/v1/authorize",
        signal: request.signal,
        startedAt,
        body: () => {
          attempt.oldest = this.#open.values().next().value ?? sequence;
          return JSON.stringify(body);
        },
        read: (reply) => {
          const verdict = readVerdict(reply);
          if (!verdict) return undefined;
          seen.verdict = verdict;
          seen.inDoubt ||= reply.json.in_doubt === true;
          attempt.is_retry = true;
          const { decision } = verdict;
          return decision.outcome === "unavailable" && reply.json.retryable
            ? decision.cause
            : verdict;
        },
        onDoubt: () => {
          seen.inDoubt = true;
          attempt.is_retry = true;
        },
      });
      if (!(result instanceof UnavailableError)) return result;
      // A node's own reason says more than the timeout of the last attempt.
      return seen.verdict ?? { decision: unavailable(result) };
    } finally {
      if (seen.inDoubt && !seen.verdict?.decision.allowed) this.#abandon(sequence);
      else this.#open.delete(sequence);
    }
  }

  #abandon(sequence: number): void {
    this.#toAbandon.add(sequence);
    this.#outbox.enqueue({
      send: async () => {
        // Another job's batch may have had this sequence.
        if (!this.#toAbandon.has(sequence)) return;
        const batch = new Set([sequence]);
        for (const other of this.#toAbandon) if (batch.add(other).size === BATCH_MAX) break;
        await this.#transport.post("/v1/authorize/abandon", {
          session: this.#id,
          sequences: [...batch],
        });
        for (const abandoned of batch) this.#forget(abandoned);
      },
      onEnd: () => this.#forget(sequence),
    });
  }

  #forget(sequence: number): void {
    this.#toAbandon.delete(sequence);
    this.#open.delete(sequence);
  }
}

function writeRequest(request: AuthorizeRequest, isScoped: boolean, attempt: object) {
  return {
    route: request.route,
    method: request.method,
    scheme: request.scheme,
    host: request.host,
    path: request.path,
    ip: request.ip,
    certificate: request.certificate,
    headers: request.headers && joinHeaders(request.headers),
    // A copy, because all attempts must be identical.
    values: request.values && { ...request.values },
    can_hold: isScoped || undefined,
    can_wait: isScoped || undefined,
    include_claims: request.claims,
    attempt,
  };
}
