// Asks whom to block, why and for how long. The Blocks and Counters pages share it.

import { call } from "./api.js";
import { confirm } from "./dialog.js";
import { el } from "./dom.js";
import { field } from "./widgets.js";

const KINDS = [
  ["ip", "Address or network"],
  ["user", "User"],
  ["client", "Client"],
];
const LIFETIMES = [
  ["3600", "1 hour"],
  ["86400", "1 day"],
  ["604800", "7 days"],
  ["0", "Until deleted"],
];

/**
 * The caller that a counter of a route belongs to, if its label names one.
 * @param {{domain?: string, entries?: {key: string, value: string}[]}} counter
 * @returns {{kind: string, name: string} | undefined}
 */
export function callerOf({ domain, entries = [] }) {
  if (domain !== "tollgate") return undefined;
  const entry = KINDS.toReversed()
    .map(([kind]) => entries?.find(({ key, value }) => key === kind && value))
    .find(Boolean);
  if (!entry) return undefined;
  // A missing client falls back to the user, and a missing user to the address.
  const [, prefix, rest] = (entry.key !== "ip" && /^(ip|user|jwt):(.+)$/.exec(entry.value)) || [];
  const isFallback = prefix === "ip" || (prefix === "user" && entry.key === "client");
  if (isFallback) return { kind: prefix, name: rest };
  return { kind: entry.key, name: prefix === "jwt" ? rest : entry.value };
}

/**
 * @param {{kind?: string, name?: string}} caller
 * @param {() => void} [then] Runs after the block is created.
 */
export function block({ kind, name }, then) {
  confirm({
    title: "Block this caller?",
    body: [
      el("p", {}, "Every route will deny the caller's requests with status 403."),
      field("Kind", "kind", { options: KINDS, value: kind }),
      field("Address, user or client", "name", { value: name, required: true, maxlength: 256 }),
      field("Duration", "seconds", { options: LIFETIMES, value: "3600" }),
      field("Reason", "reason", { required: true, maxlength: 256 }),
    ],
    verb: "Block",
    run: (values) =>
      call("POST", "blocks", {
        [values.kind]: values.name.trim(),
        reason: values.reason,
        expires_seconds: Number(values.seconds),
      }).then(({ block: row, warnings = [] }) =>
        [`Blocked ${blocked(row)}`, ...warnings].join("; ").concat("."),
      ),
    then,
  });
}

/**
 * The callers of a block, such as `user ann`.
 * @param {{ip?: string, user?: string, issuer?: string, client?: string}} row
 */
export function blocked({ ip, user, issuer, client }) {
  if (ip) return `network ${ip}`;
  return client ? `client ${client}` : `user ${user}${issuer ? ` of ${issuer}` : ""}`;
}
