// Finds clients. A client may have a record, or be known only from its API keys or its counters.

import { call, query } from "../api.js";
import { clientOf } from "../client-link.js";

/** @import { Client, Clients, Counter, Keys, Limit, NearCounter, Values } from "../types.js" */

/**
 * @typedef {object} Found
 * @property {Clients} records
 * @property {Keys} keys
 *
 * @typedef {{counters: Counter[], next?: string}} Counters
 *
 * @typedef {object} Row
 * @property {string} name
 * @property {Client} [record]
 * @property {string[]} keyTiers The tiers of its API keys.
 */

/** The largest page of the API. */
const PAGE_MAX = 1000;

/** @param {Values} search @returns {Promise<Found>} */
export async function findClients({ contains, tier, status, after }) {
  const [records, keys] = await Promise.all([
    call("GET", `clients?${query({ contains, tier, status, after })}`),
    call("GET", `keys?${query({ contains, limit: PAGE_MAX })}`),
  ]);
  return { records, keys };
}

/**
 * Counters of named limits. The node reads its whole counter store for them.
 * @param {{contains?: string, over?: boolean}} filter
 * @returns {Promise<Counters>}
 */
export function findCounters(filter) {
  return call("GET", `counters?${query({ ...filter, domain: "tollgate", limit: PAGE_MAX })}`);
}

/**
 * One page of clients, sorted by name.
 * @param {Values} search
 * @param {Found} found
 * @param {import("../types.js").Descriptor[]} counters
 * @returns {Row[]}
 */
export function clientRows({ contains = "", tier, status, after }, { records, keys }, counters) {
  const recordOf = new Map(records.clients.map((record) => [record.name, record]));
  const keysOf = Map.groupBy(keys.keys, (key) => key.client);
  /** Outside this page's range, a client may have a record on another page. @param {string} name */
  const belongs = (name) =>
    name.toLowerCase().includes(contains.toLowerCase()) &&
    (!after || name > after) &&
    (!records.next || name <= records.next);
  // Only a record has a status, or a tier for the whole client.
  const others =
    tier || status ? [] : [...keysOf.keys(), ...counters.flatMap((it) => clientOf(it) ?? [])];
  return [...new Set([...recordOf.keys(), ...others.filter(belongs)])].sort().map((name) => {
    const usable = keysOf.get(name)?.filter((key) => key.status !== "revoked") ?? [];
    const keyTiers = [...new Set(usable.flatMap((key) => key.tier ?? []))];
    return { name, record: recordOf.get(name), keyTiers };
  });
}

/**
 * The counters that limit a client now.
 * @param {NearCounter[]} recent What the nodes have seen lately. It is up to date.
 * @param {Counter[]} spent From the counter store, which also has quotas that ran out long ago.
 * @param {Limit[]} limits
 * @returns {(NearCounter & {client: string, refill: import("../types.js").Refill})[]}
 */
export function limitedCounters(recent, spent, limits) {
  const known = new Set(recent.map((row) => row.key));
  // Other windows than the calendar's may have ended since the search.
  const older = spent.flatMap(({ limit, remaining, reset_after_seconds, ...row }) =>
    limit?.window && !limit.unlimited && remaining === 0 && !known.has(row.key)
      ? {
          ...row,
          limit: limit.path,
          number: limit.limit ?? 0,
          remaining,
          reset_after_seconds: reset_after_seconds ?? 0,
        }
      : [],
  );
  return /** @type {NearCounter[]} */ ([...recent, ...older]).flatMap((row) => {
    const client = clientOf(row);
    const isLimited = (row.remaining === 0 || row.denied_recently) && !row.shadow;
    const refill = limits.find((limit) => limit.path === row.limit) ?? row;
    return client && isLimited ? { ...row, client, refill } : [];
  });
}
