// Changes a client: its tier, its status, its other settings and its credits.

import { call } from "../api.js";
import { confirm, outcome } from "../dialog.js";
import { el } from "../dom.js";
import { lines, number, pairLines } from "../format.js";
import { code, field } from "../widgets.js";

/** @import { Client, Quota, Values } from "../types.js" */

/**
 * @typedef {object} Subject
 * @property {string} name
 * @property {Client | null} record Null for a client that has only keys or counters.
 * @property {string[]} tiers The configured tiers.
 */

/** The path of a client's record, below /v1/. @param {string} name */
export function recordPath(name) {
  return `clients/${encodeURIComponent(name)}`;
}

/** @param {string[]} tiers @param {(name: string) => void} then */
export function addClient(tiers, then) {
  let name = "";
  confirm({
    title: "Add a client",
    body: [
      field("Name", "name", { required: true, maxlength: 128 }),
      tierField(tiers, null),
      providerFields([]),
    ],
    verb: "Add",
    async run(values) {
      name = values.name.trim();
      const { warnings } = await save({ name, record: null, tiers }, values, { tier: values.tier });
      return outcome(`Added client ${name}`, warnings);
    },
    then: () => then(name),
  });
}

/** @param {Subject} client @param {() => void} then */
export function changeTier(client, then) {
  confirm({
    title: "Change the tier",
    body: [
      el(
        "p",
        {},
        "The tier applies to all keys and JWTs of ",
        code(client.name),
        " from their next request. Hits so far stay counted.",
      ),
      tierField(client.tiers, client.record?.tier ?? null),
      newRecordFields(client),
    ],
    verb: "Change tier",
    async run(values) {
      const { tier, warnings } = await save(client, values, { tier: values.tier });
      const now = tier ? `the tier ${tier}` : "no tier of its own";
      return outcome(`Client ${client.name} now has ${now}`, warnings);
    },
    then,
  });
}

/** Suspends an active client, or activates a suspended one. @param {Subject} client @param {() => void} then */
export function changeStatus(client, then) {
  const [verb, status, effect] =
    client.record?.status === "suspended"
      ? ["Activate", "active", " will be accepted again."]
      : ["Suspend", "suspended", " will be denied until you activate it again."];
  confirm({
    title: `${verb} this client?`,
    body: [el("p", {}, "Requests of ", code(client.name), effect), newRecordFields(client)],
    verb,
    async run(values) {
      // A new record is always active. If the second call fails, a retry must not create it again.
      if (!client.record) client = { ...client, record: await save(client, values, {}) };
      const { warnings } = await save(client, values, { status });
      return outcome(`Client ${client.name} is now ${status}`, warnings);
    },
    then,
  });
}

/** @param {Subject} client @param {() => void} then */
export function editClient(client, then) {
  const { limits = {}, labels = {}, billing_day = null, providers = [] } = client.record ?? {};
  confirm({
    title: "Edit this client",
    body: [
      el("p", {}, code(client.name)),
      field("Own quotas (limit=quota per line)", "limits", {
        value: pairLines(limits).join("\n"),
        rows: 2,
        placeholder: "monthly=250000",
      }),
      field("Labels (name=value per line)", "labels", {
        value: pairLines(labels).join("\n"),
        rows: 2,
      }),
      field("Billing day (optional)", "day", {
        value: String(billing_day ?? ""),
        type: "number",
        min: 1,
        max: 31,
      }),
      providerFields(providers),
    ],
    verb: "Save",
    async run(values) {
      const [day, accepted] = [Number(values.day), lines(values.providers)];
      const { warnings } = await save(client, values, {
        limits: mergePatch(limits, values.limits),
        labels: mergePatch(labels, values.labels),
        ...(day !== (billing_day ?? 0) && { billing_day: day }),
        ...(accepted.join("\n") !== providers.join("\n") && { providers: accepted }),
      });
      return outcome(`Updated client ${client.name}`, warnings);
    },
    then,
  });
}

/** @param {string} name @param {() => void} then */
export function deleteRecord(name, then) {
  confirm({
    title: "Delete this client's record?",
    body: [
      el("p", {}, code(name)),
      el(
        "p",
        {},
        "Its API keys are revoked for good, and its other credentials are denied until you add " +
          "the client again. Its credits and usage history stay.",
      ),
    ],
    verb: "Delete record",
    run: () => call("DELETE", recordPath(name)).then(() => `Deleted the record of ${name}.`),
    then,
  });
}

/** @param {string} client @param {Quota} quota @param {() => void} then */
export function topUp(client, { limit, remaining, debt = 0 }, then) {
  // Pages without TLS have no `crypto.randomUUID`.
  const random = crypto.getRandomValues(new BigUint64Array(1))[0].toString(16);
  confirm({
    title: "Top up credits",
    body: [
      el(
        "p",
        {},
        code(client),
        ` has a balance of ${number(remaining - debt)} in `,
        code(limit),
        ".",
      ),
      field("Credits to add", "amount", {
        type: "number",
        required: true,
        min: 1,
        max: Number.MAX_SAFE_INTEGER,
      }),
      field("Expires at the start of this day, in UTC (optional)", "expires", { type: "date" }),
      field("Payment ID", "id", { value: `dashboard-${random}`, required: true }),
      el("p", { class: "note" }, "Credits are added once per ID, so it is safe to submit again."),
    ],
    verb: "Top up",
    async run({ amount, id, expires }) {
      const change = { amount: Number(amount), id, expires: expires || undefined };
      const added = await call("POST", "credits", { limit, client, ...change });
      return outcome(
        `${added.repeated ? "Already added" : "Added"} ${number(added.amount)} to ${limit}. ` +
          `The balance is ${number(added.balance)}`,
        added.warnings,
      );
    },
    then,
  });
}

/**
 * Changes the client's record, or creates it.
 * @param {Subject} client
 * @param {Values} values Has the providers of a new record.
 * @param {object} change
 * @returns {Promise<Client>}
 */
async function save({ name, record }, values, change) {
  if (record) return (await call("PATCH", recordPath(name), change)).after;
  const listed = lines(values.providers);
  const providers = listed.length > 0 ? listed : undefined;
  return (await call("POST", "clients", { ...change, name, providers })).after;
}

/** @param {string[]} tiers @param {string | null} current It may no longer be configured. */
function tierField(tiers, current) {
  const names = new Set(current ? [...tiers, current] : tiers);
  const options = [["", "None (each key or JWT has its own)"], ...[...names].map((it) => [it, it])];
  return field("Tier", "tier", { options, value: current });
}

/** A new record rejects the client's JWTs by default, which its operator must know. @param {Subject} client */
function newRecordFields({ record }) {
  return !record && [el("p", {}, "This creates a record for the client."), providerFields([])];
}

/** @param {string[]} providers */
function providerFields(providers) {
  return [
    field("Accepted providers (one per line)", "providers", {
      value: providers.join("\n"),
      rows: 2,
    }),
    el(
      "p",
      { class: "note" },
      "Credentials of other providers get status 403. A new record accepts only API keys by " +
        "default, so if the client also uses JWTs, list all of its providers.",
    ),
  ];
}

/**
 * What turns `before` into the pairs of `text`. Null removes a pair.
 * @param {Values} before
 * @param {string} text
 */
function mergePatch(before, text) {
  const after = new Map(
    lines(text).map((line) => {
      const at = line.indexOf("=");
      if (at < 1) throw new Error(`expected “name=value”, found “${line}”`);
      return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
    }),
  );
  const removed = Object.keys(before).filter((name) => !after.has(name));
  const changed = [...after].filter(([name, value]) => before[name] !== value);
  return Object.fromEntries([...removed.map((name) => [name, null]), ...changed]);
}
