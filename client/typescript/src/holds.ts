// Renews the slots and estimates of running requests, and settles each request once.

import { type OnError, TollgateError } from "./errors.js";
import type { Outbox } from "./outbox.js";
import { unref } from "./runtime.js";
import type { Transport } from "./transport.js";
import type { Allowed, OpenAdmission, Report, ResponseSummary, Usage } from "./types.js";
import { BATCH_MAX, type Hold, texts, toCount } from "./wire.js";

/** A hold lasts for 25 s, so it survives several failed renewals. */
export const RENEW_INTERVAL_MS = 5000;
/** Holds that fall due within this time share a call. */
const BATCH_WINDOW_MS = 250;

const COUNTS = [
  ["input", "input"],
  ["output", "output"],
  ["cacheRead", "cache_read"],
  ["cacheWrite", "cache_write"],
  ["reasoning", "reasoning"],
] as const;

const NOT_HELD = { held: false, report: () => undefined, settle: () => Promise.resolve() };

export class Holds {
  readonly #transport: Transport;
  readonly #outbox: Outbox;
  readonly #onError: OnError;
  /** Each hold has its own timer, because Workers end a timer with the request that started it. */
  readonly #timers = new Map<string, ReturnType<typeof setInterval>>();
  readonly #due = new Set<string>();

  constructor(transport: Transport, outbox: Outbox, onError: OnError) {
    this.#transport = transport;
    this.#outbox = outbox;
    this.#onError = onError;
  }

  open(decision: Allowed, hold: Hold | undefined): OpenAdmission {
    if (!hold) return Object.assign(decision, NOT_HELD);
    this.#timers.set(hold.id, unref(setInterval(() => this.#markDue(hold.id), RENEW_INTERVAL_MS)));
    const values: Record<string, unknown> = {};
    const usage: Record<string, number | string> = {};
    let status: number | undefined;
    let settlement: Promise<void> | undefined;
    return {
      ...decision,
      held: true,
      report: (report: Report) => {
        if (settlement) {
          const message =
            "ignored a report after the end of its request; report before the response ends";
          this.#onError(new TollgateError("late_report", message));
          return;
        }
        if (report.usage) Object.assign(usage, this.#writeUsage(report.usage));
        Object.assign(values, report.values);
        status = report.status ?? status;
      },
      settle: (end, response) => {
        if (settlement) return settlement;
        this.#stop(hold.id);
        status ??= response?.status;
        // With a status below 400, Tollgate would charge the failure for its output.
        if (end === "failed" && !response?.hasOutput && Number(status) < 400) status = undefined;
        const body = {
          ticket: hold.ticket,
          end,
          status: /^[1-5]\d\d$/.test(String(status)) ? Number(status) : undefined,
          usage: Object.keys(usage).length > 0 ? usage : undefined,
          values: writeValues(hold.reads, values, response),
        };
        settlement = this.#outbox.send({
          send: () => this.#transport.post("/v1/authorize/settle", body),
        });
        return settlement;
      },
    };
  }

  #markDue(id: string): void {
    this.#due.add(id);
    // Only the first of a batch's timers finds its hold still due.
    const renew = () => {
      if (!this.#due.has(id)) return;
      const due = [...this.#due];
      this.#due.clear();
      while (due.length > 0) void this.#renew(due.splice(0, BATCH_MAX));
    };
    unref(setTimeout(renew, BATCH_WINDOW_MS));
  }

  async #renew(holds: string[]): Promise<void> {
    try {
      const { lost } = await this.#transport.post("/v1/authorize/renew", { holds });
      for (const id of texts(lost)) {
        if (!this.#stop(id)) continue;
        const message =
          "the hold of a running request expired or was released, so other requests can take its slot";
        this.#onError(new TollgateError("hold_lost", message));
      }
    } catch (error) {
      if (error instanceof TollgateError) this.#onError(error);
    }
  }

  /** Returns whether the hold was running. */
  #stop(id: string): boolean {
    clearInterval(this.#timers.get(id));
    this.#due.delete(id);
    return this.#timers.delete(id);
  }

  /** Leaves out what Tollgate would reject, because a rejected settlement frees nothing. */
  #writeUsage(usage: Usage): Record<string, number | string> {
    const json: Record<string, number | string> = {};
    for (const [name, field] of COUNTS) {
      const count = toCount(usage[name]);
      if (count !== undefined) json[field] = count;
      else if (usage[name] != null) {
        const message = `ignored usage.${name} of ${usage[name]}; report a number from 0`;
        this.#onError(new TollgateError("invalid_usage", message));
      }
    }
    if (usage.model) json.model = wellFormed(usage.model);
    return json;
  }
}

function writeValues(
  reads: string[],
  reported: Record<string, unknown>,
  response?: ResponseSummary,
) {
  let values: Record<string, string> | undefined;
  for (const read of reads) {
    const [part, name = ""] = read.split(":");
    let value = reported[read];
    if (part === "header" || part === "trailer") value ??= response?.[part]?.(name);
    if (value != null) (values ??= {})[read] = wellFormed(value);
  }
  return values;
}

/** JSON with half a surrogate pair is not UTF-8. */
function wellFormed(value: unknown): string {
  return String(value).replace(/\p{Surrogate}/gu, "\ufffd");
}
