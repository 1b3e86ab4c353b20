// Says what a limit allows, how much of it is used, and when it refills.

import { NONE, duration, heldAndDebt, number } from "./format.js";
import { meter } from "./widgets.js";

/** @import { Refill } from "./types.js" */

/** The share of a quota from which its bar warns, like the default of `near_limit_ratio`. */
const NEAR_RATIO = 0.8;

/** @param {Refill} refill */
export function isConcurrent(refill) {
  return Boolean(refill.concurrent) || refill.algorithm === "concurrent";
}

/** @param {Refill} refill */
export function isCredits(refill) {
  return refill.window === "never";
}

/**
 * `1,000 per month`, `50 per min`, `100 credits` or `4 in flight`.
 * @param {number | null | undefined} count
 * @param {Refill} refill
 */
export function allowance(count, refill) {
  if (refill.unlimited) return "Unlimited";
  if (count == null) return NONE;
  if (isConcurrent(refill)) return `${number(count)} in flight`;
  if (isCredits(refill)) return `${number(count)} ${count === 1 ? "credit" : "credits"}`;
  if (!refill.window && !refill.window_seconds) return number(count);
  const period = refill.window ?? duration(refill.window_seconds).replace(/^1 /, "");
  return `${number(count)} per ${period}`;
}

/**
 * The time until a counter is full again.
 * @param {number | null | undefined} seconds
 * @param {Refill} refill
 */
export function resetsIn(seconds, refill) {
  if (isCredits(refill)) return "Never";
  return isConcurrent(refill) || !seconds ? NONE : duration(seconds);
}

/**
 * A bar of what a counter has used.
 * @param {{remaining: number, held?: number, debt?: number}} counter
 * @param {number} quota
 * @param {Refill} refill
 */
export function usedMeter(counter, quota, refill) {
  const taken = isConcurrent(refill) ? (counter.held ?? 0) : quota - counter.remaining;
  const unit = isCredits(refill) ? " credits" : refill.window ? ` per ${refill.window}` : "";
  const detail = isConcurrent(refill) ? " in flight" : unit + heldAndDebt(counter);
  const tone = taken >= quota ? "bad" : taken >= NEAR_RATIO * quota ? "warn" : "all";
  return meter(taken, quota, `${number(taken)} of ${number(quota)}${detail}`, tone);
}
