// Creates, edits, rotates, suspends and revokes API keys. The Keys and Clients pages share it.

import { call } from "./api.js";
import { copyable } from "./copy.js";
import { confirm, inform, outcome } from "./dialog.js";
import { el } from "./dom.js";
import { clock, lines } from "./format.js";
import { code, field } from "./widgets.js";

/** @import { Key, Values } from "./types.js" */
/** @typedef {{status: string, verb: string, from: string[], effect: string, tone?: string}} Change */

/** Each change of a key's status: its button, the statuses that have it, and what it does. */
export const STATUS_CHANGES = [
  {
    status: "suspended",
    verb: "Suspend",
    from: ["active"],
    effect: "Requests with this key will be denied until you activate it again.",
  },
  {
    status: "active",
    verb: "Activate",
    from: ["suspended"],
    effect: "Requests with this key will be accepted again.",
  },
  {
    status: "revoked",
    verb: "Revoke",
    from: ["active", "suspended"],
    effect: "Requests with this key will be denied. This cannot be undone.",
    tone: "danger",
  },
];

const LIFETIMES = [
  ["0", "Never"],
  ["86400", "In 1 day"],
  ["604800", "In 7 days"],
  ["2592000", "In 30 days"],
  ["7776000", "In 90 days"],
  ["31536000", "In 1 year"],
];
const OVERLAPS = [
  ["0", "Now"],
  ["3600", "In 1 hour"],
  ["86400", "In 1 day"],
  ["604800", "In 7 days"],
];

/** @param {string | undefined} client Asked for if undefined. @param {() => void} then */
export function createKey(client, then) {
  issue(then, {
    title: "Create an API key",
    body: [
      client
        ? el("p", {}, "For client ", code(client))
        : field("Client", "client", { required: true }),
      el("div", { class: "fields" }, field("User (optional)", "user"), settings(undefined)),
    ],
    verb: "Create",
    done: "Created",
    send: (values, idempotency_key) =>
      call("POST", "keys", {
        client: client ?? values.client,
        user: values.user,
        ...read(values),
        idempotency_key,
      }),
  });
}

/** @param {Key} key @param {() => void} then */
export function rotateKey(key, then) {
  issue(then, {
    title: "Rotate this API key?",
    body: [
      subject(key),
      el("p", {}, "The key gets a new secret. Its ID, settings and usage stay."),
      field("The old secret stops working", "overlap", { options: OVERLAPS, value: "86400" }),
    ],
    verb: "Rotate",
    done: "Rotated",
    send: ({ overlap }, idempotency_key) =>
      call("POST", `keys/${key.id}/rotate`, { overlap_seconds: Number(overlap), idempotency_key }),
  });
}

/** @param {Key} key @param {() => void} then */
export function editKey(key, then) {
  /** @type {Record<string, unknown>} */
  const before = { ...key, tier: key.tier ?? "" };
  confirm({
    title: "Edit this API key",
    body: [subject(key), el("div", { class: "fields" }, settings(key))],
    verb: "Save",
    async run(values) {
      // Fields that were left alone keep what another operator has set meanwhile.
      const changed = Object.entries(read(values)).filter(
        ([name, value]) => JSON.stringify(value) !== JSON.stringify(before[name]),
      );
      if (changed.length === 0) return "Nothing changed.";
      const { after } = await call("PATCH", `keys/${key.id}`, Object.fromEntries(changed));
      return outcome(`Updated API key ${key.id}`, after.warnings);
    },
    then,
  });
}

/** @param {Key} key @param {Change} change @param {() => void} then */
export function changeKeyStatus(key, { status, verb, effect }, then) {
  confirm({
    title: `${verb} this API key?`,
    body: [subject(key), el("p", {}, effect)],
    verb,
    run: () =>
      call("PATCH", `keys/${key.id}`, { status }).then(() => `API key ${key.id} is now ${status}.`),
    then,
  });
}

/** @param {Key} key */
function subject(key) {
  return el("p", {}, "Key ", code(key.id), " of client ", code(key.client));
}

/** The fields that a new key and an existing one share. @param {Key | undefined} key */
function settings(key) {
  const kept = key?.expires_at ? clock(key.expires_at) : "never";
  return [
    field("Name (optional)", "name", { value: key?.name }),
    field("Tier (optional)", "tier", { value: key?.tier }),
    field("Expires", "expires", {
      options: key ? [["", `Unchanged (${kept})`], ...LIFETIMES] : LIFETIMES,
      value: key ? "" : "0",
    }),
    el(
      "div",
      { class: "fields" },
      field("Roles (one per line)", "roles", { value: key?.roles.join("\n"), rows: 2 }),
      field("Scopes (one per line)", "scopes", { value: key?.scopes.join("\n"), rows: 2 }),
    ),
  ];
}

/** The values of `settings`, as the API takes them. @param {Values} values */
function read({ name, tier, expires, roles, scopes }) {
  const expires_seconds = expires ? Number(expires) : undefined;
  return { name, tier: tier.trim(), expires_seconds, roles: lines(roles), scopes: lines(scopes) };
}

/**
 * Asks, makes a call that returns a secret, and shows the secret once.
 * @param {() => void} then
 * @param {object} options
 * @param {string} options.title
 * @param {import("./types.js").Child} options.body
 * @param {string} options.verb
 * @param {string} options.done The verb's past tense.
 * @param {(values: Values, id: string) => Promise<{issued: Key, key: string}>} options.send
 */
function issue(then, { done, send, ...question }) {
  let secret = "";
  // Confirming again after a lost response must not issue a second secret.
  const idempotencyKey = crypto.getRandomValues(new Uint8Array(24)).join("-");
  confirm({
    ...question,
    async run(values) {
      const { issued, key } = await send(values, idempotencyKey);
      secret = key;
      return outcome(`${done} API key ${issued.id}`, issued.warnings);
    },
    then() {
      inform(
        "Save this key now",
        el("p", {}, "The key will not be shown again."),
        copyable(secret),
      );
      then();
    },
  });
}
