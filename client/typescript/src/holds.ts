// Renews the slots and estimates of running requests, and settles each request once.

import { type OnError, TollgateError } from "./errors.js";
import type { Outbox } from "./outbox.js";
import { unref } from "./runtime.js";
import type { Json } from "./transport.js";
import type { Admission, Allowed } from "./types.js";

export interface Hold {
  id: string;
  ticket: string;
  reads?: string[];
}

/** A hold lasts for 25 s, so it survives several failed renewals. */
export const RENEW_INTERVAL_MS = 5000;
/** The most holds that one renewal takes. */
const BATCH_MAX = 64;
/** Keeps a settlement below the size of a call. */
const TEXT_MAX = 4096;
const USAGE = ["input", "output", "cache_read", "cache_write", "reasoning", "model"] as const;
const SETTLE = "/v1/authorize/settle";
const NOT_HELD = { held: false, report: () => undefined, keep: () => undefined };

/** The tickets of billed admissions without a hold. As a property, a log would show them. */
export const refundTickets = new WeakMap<Allowed, string>();

export class Holds {
  /** For each hold, the function that settles it at once. */
  readonly #running = new Map<string, () => Promise<void>>();
  #timer: ReturnType<typeof setInterval> | undefined;

  constructor(readonly outbox: Outbox) {}

  get size(): number {
    return this.#running.size;
  }

  /** The admission leaves out what Tollgate would reject, because that would free nothing. */
  open(decision: Allowed, hold: Hold | undefined, refundTicket: unknown): Admission {
    if (!hold) {
      if (typeof refundTicket === "string" && refundTicket)
        refundTickets.set(decision, refundTicket);
      const settle: Admission["settle"] = async (end) => {
        const ticket = refundTickets.get(decision);
        refundTickets.delete(decision);
        if (ticket && end === "not_started") await this.refund(ticket);
      };
      return Object.assign(decision, NOT_HELD, { settle });
    }
    if (this.size === 0) this.#timer = unref(setInterval(() => this.#renew(), RENEW_INTERVAL_MS));
    const { onError } = this.outbox;
    const body: Json & { usage?: Json; values?: Json } = { ticket: hold.ticket };
    let settlement: Promise<void> | undefined;
    let kept = 0;

    const isLate = () => {
      const message = "the request is settled; pass its work to `keep` before the response ends";
      if (settlement) onError(new TollgateError("late_report", message));
      return settlement !== undefined;
    };
    const report: Admission["report"] = ({ usage, values, status }) => {
      if (isLate()) return;
      for (const name of USAGE) {
        const value = usage?.[name];
        if (value == null) continue;
        const valid = name === "model" ? toText(value) : toCount(name, value, onError);
        if (valid !== undefined) (body.usage ??= {})[name] = valid;
      }
      for (const name of hold.reads ?? [])
        if (values?.[name] != null) (body.values ??= {})[name] = toText(values[name]);
      if (/^[1-5]\d\d$/.test(String(status))) body.status = Number(status);
    };
    const send = () => {
      this.#stop(hold.id);
      body.end ??= "cancelled";
      return (settlement ??= this.outbox.send({ path: SETTLE, body }));
    };
    const keep: Admission["keep"] = (work) => {
      if (typeof work === "function")
        throw new TypeError("`keep` takes a promise; call the function");
      if (isLate()) return;
      kept++;
      const release = () => (--kept === 0 && body.end ? send() : undefined);
      void Promise.resolve(work).then(release, release);
    };
    const settle: Admission["settle"] = async (end, response = {}) => {
      if (body.end) return settlement;
      body.end = end;
      // What the handler has reported comes before what its response shows.
      const { status = response.status, values } = body as typeof response;
      report({ status, values: { ...response.values, ...values } });
      // With a status below 400, Tollgate would charge the failure for its output.
      if (end === "failed" && !response.hasOutput && Number(status) < 400) delete body.status;
      if (kept === 0) await send();
    };
    this.#running.set(hold.id, send);
    return { ...decision, held: true, report, keep, settle };
  }

  async refund(ticket: string): Promise<void> {
    await this.outbox.send({ path: SETTLE, body: { ticket, end: "not_started" } });
  }

  cancelAll(): void {
    for (const send of this.#running.values()) void send();
  }

  #renew(): void {
    const { transport, onError } = this.outbox;
    for (const due = [...this.#running.keys()]; due.length > 0;) {
      const holds = due.splice(0, BATCH_MAX);
      void transport.post("/v1/authorize/renew", { holds }).then((result) => {
        const message = "a running request's hold has ended, so others can take its slot";
        if (result instanceof TollgateError) onError(result);
        else
          for (const id of [result.lost].flat())
            if (this.#stop(String(id))) onError(new TollgateError("hold_lost", message));
      });
    }
  }

  /** Returns whether the hold was running. */
  #stop(id: string): boolean {
    const wasRunning = this.#running.delete(id);
    if (this.size === 0) clearInterval(this.#timer);
    return wasRunning;
  }
}

/** Returns the nearest count that Tollgate accepts, or reports that there is none. */
export function toCount(name: string, value: unknown, onError: OnError): number | undefined {
  if (typeof value === "number" && Number.isFinite(value) && value >= 0)
    return Math.min(Math.ceil(value), Number.MAX_SAFE_INTEGER);
  const message = `ignored ${name} of ${String(value)}; give a number from 0`;
  onError(new TollgateError("invalid_usage", message));
  return undefined;
}

function toText(value: unknown): string {
  return String(value).slice(0, TEXT_MAX);
}
