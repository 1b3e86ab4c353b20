// Data that a page fetches beside its stream, and keeps up to date.

import { call } from "./api.js";
import { notify } from "./dialog.js";

/** @import { Context, Limit } from "./types.js" */

/** Limits change only with the configuration. */
const LIMITS_AGE_MAX_MS = 30_000;

/**
 * @template Value
 * @typedef {object} Resource
 * @property {Value | undefined} value The newest answer; undefined until the first.
 * @property {() => void} reload Fetches it now, as after a change.
 * @property {() => void} refresh Fetches it if it is missing or old, and no fetch is under way.
 */

/**
 * @template Value
 * @param {Context} context
 * @param {number} ageMaxMs
 * @param {() => Promise<Value>} fetchValue
 * @returns {Resource<Value>}
 */
export function resource(context, ageMaxMs, fetchValue) {
  let [started, applied, pending, dueAt] = [0, 0, 0, 0];
  let hasFailed = false;
  const load = async () => {
    const turn = ++started;
    pending += 1;
    try {
      const value = await fetchValue();
      // A slow answer from before a change must not replace one from after it.
      if (turn > applied) [self.value, applied] = [value, turn];
      dueAt = performance.now() + ageMaxMs;
      // The notice of the failure is out of date.
      if (hasFailed) notify();
      hasFailed = false;
    } catch (error) {
      hasFailed = true;
      throw error;
    } finally {
      pending -= 1;
    }
  };
  /** @type {Resource<Value>} */
  const self = {
    value: undefined,
    reload: () => void context.load(load()),
    refresh: () => void (pending === 0 && performance.now() >= dueAt && self.reload()),
  };
  return self;
}

/**
 * The configured limits, for the rows of other responses that lack a limit's window.
 * @param {Context} context
 * @returns {Resource<Limit[]>}
 */
export function configuredLimits(context) {
  return resource(context, LIMITS_AGE_MAX_MS, async () => (await call("GET", "limits")).limits);
}

/** The limit of this name in the section `limits`. @param {Limit[]} limits @param {string} name */
export function namedLimit(limits, name) {
  return limits.find((limit) => limit.domain === "tollgate" && limit.name === name);
}
