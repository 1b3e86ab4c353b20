// Numbered calls, whose retries count once and whose failures leave the bill, and `authorize`.

import { RejectedError, TollgateError, UnavailableError } from "./errors.js";
import type { Hold } from "./holds.js";
import type { Outbox } from "./outbox.js";
import { isObject, type Json } from "./transport.js";
import type { AuthorizeRequest, Decision, HeadersLike, Unavailable } from "./types.js";

interface Verdict {
  decision: Decision;
  hold?: Hold | undefined;
  refundTicket?: unknown;
  delayMs?: number;
}

export class Session {
  /** The sequences in flight or yet to be abandoned. A set keeps them in ascending order. */
  readonly #open = new Set<number>();
  #id: string | undefined;
  #sequence = 0;

  constructor(readonly outbox: Outbox) {}

  get size(): number {
    return this.#open.size;
  }

  /** Numbers a call, which must then `end`. */
  begin() {
    const sequence = ++this.#sequence;
    const [oldest = sequence] = this.#open.add(sequence);
    return { session: (this.#id ??= crypto.randomUUID()), sequence, oldest, is_retry: false };
  }

  end({ sequence }: { sequence: number }, mustAbandon = false): void {
    const onEnd = () => this.#open.delete(sequence);
    const body = { session: this.#id, sequences: [sequence] };
    if (mustAbandon) this.outbox.enqueue({ path: "/v1/authorize/abandon", body, onEnd });
    else onEnd();
  }

  async authorize(request: AuthorizeRequest, canHold: boolean): Promise<Verdict> {
    const { transport, onError } = this.outbox;
    const deadline = performance.now() + transport.timeoutMs;
    const { signal, claims, otherPath, headers = {}, values, ...line } = request;
    // Copies, because all attempts must be identical.
    const body = Object.assign(line, {
      headers: joinHeaders(headers),
      values: values && { ...values },
      can_hold: canHold,
      can_wait: canHold,
      include_claims: claims,
      other_path: otherPath,
      attempt: this.begin(),
    });
    const { attempt } = body;
    const seen: { inDoubt?: boolean; verdict?: Verdict } = {};
    const onDoubt = () => (seen.inDoubt = attempt.is_retry = true);
    const read = (json: Json, { status }: Response) => {
      const verdict = status === 200 ? readVerdict(json) : undefined;
      if (!verdict) return undefined;
      seen.verdict = verdict;
      seen.inDoubt ||= json.in_doubt === true;
      attempt.is_retry = true;
      return json.retryable && "cause" in verdict.decision ? verdict.decision.cause : verdict;
    };
    try {
      if (canHold) await this.outbox.settled();
      const call = { read, onDoubt, deadline, signal };
      let result = await transport.call<Verdict>("/v1/authorize", body, call);
      if (result instanceof RejectedError) throw result;
      // A node's own reason says more than the timeout of the last attempt.
      if (result instanceof TollgateError)
        result = seen.verdict ?? { decision: unavailable(result) };
      if ("cause" in result.decision) onError(result.decision.cause);
      return result;
    } finally {
      this.end(attempt, seen.inDoubt && !seen.verdict?.decision.allowed);
    }
  }
}

/** Only a well-formed `allowed` allows. */
function readVerdict(json: Json): Verdict | undefined {
  const {
    verdict: outcome,
    hold,
    refund_ticket: refundTicket,
    delay_seconds = 0,
    ...fields
  } = json;
  const { identity, reason, response } = fields;
  if (!isObject(response) || !isObject(response.headers) || !response.status) return undefined;
  const allowed = outcome === "allowed";
  const decision = Object.assign(fields, { outcome, allowed }) as Json & Decision;
  if (decision.outcome === "unavailable") {
    const code = typeof reason === "string" ? reason : "unavailable";
    decision.cause = new UnavailableError(code, "Tollgate cannot decide; check `tollgate status`");
  } else if (allowed ? !isObject(identity) : outcome !== "denied") return undefined;
  if (hold && !(isObject(hold) && hold.id && hold.ticket)) return undefined;
  return { decision, hold: hold as Hold, refundTicket, delayMs: Number(delay_seconds) * 1000 };
}

export function unavailable({ code, message }: TollgateError): Unavailable {
  const response = errorResponse(503, "unavailable", "authorization is unavailable");
  const cause = new UnavailableError(code, message);
  return { outcome: "unavailable", allowed: false, cause, statuses: [], response };
}

export function errorResponse(status: number, error: string, message: string) {
  const headers = { "content-type": "application/json", "cache-control": "no-store" };
  return { status, headers, body: JSON.stringify({ error, message }) };
}

/** Joins repeated lines, so that Tollgate sees a second credential. */
export function joinHeaders(headers: HeadersLike): Record<string, string> {
  // A client may send a header named `constructor` or `__proto__`.
  const joined = Object.create(null) as Record<string, string>;
  for (const [key, lines] of Symbol.iterator in headers ? headers : Object.entries(headers)) {
    if (lines == null) continue;
    const name = key.toLowerCase();
    const separator = name === "cookie" ? "; " : ", ";
    const value = typeof lines === "object" ? lines.join(separator) : String(lines);
    joined[name] = joined[name]?.concat(separator, value) ?? value;
  }
  return joined;
}
