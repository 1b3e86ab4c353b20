// The table of API keys. The Keys and Clients pages share it.

import { clientLink } from "./client-link.js";
import { el } from "./dom.js";
import { NONE, capitalize, clock, pairLines, relative } from "./format.js";
import { STATUS_CHANGES, changeKeyStatus, editKey, rotateKey } from "./key-dialogs.js";
import { table } from "./table.js";
import { badge, button, code, date, notStored } from "./widgets.js";

/** @import { Child, Key, Keys } from "./types.js" */

/**
 * @param {Keys} answer
 * @param {object} options
 * @param {false | (() => void)} options.onChange False for a session that may change nothing.
 * @param {boolean} [options.isOfOneClient]
 * @param {Child} [options.tools]
 */
export function keyTable({ keys, end_with_node }, { onChange, isOfOneClient, tools }) {
  return table({
    title: "API keys",
    tools,
    note: end_with_node && !isOfOneClient && notStored("These keys"),
    columns: [
      {
        title: "ID",
        cell: (key) => [
          code(key.id),
          line(key.name),
          line(key.user && `User ${key.user}`),
          pairLines(key.labels).map(line),
        ],
      },
      !isOfOneClient && {
        title: "Client",
        kind: "text",
        cell: (key) => clientLink(key.client),
        sort: (key) => key.client,
      },
      {
        title: "Key's tier",
        cell: (key) => {
          const own = pairLines(key.limits);
          return key.tier || own.length > 0 ? [key.tier, own.map(line)] : NONE;
        },
        sort: (key) => key.tier ?? "",
      },
      { title: "Access", kind: "text", cell: access },
      { title: "Status", cell: status, sort: state },
      {
        title: "Last used",
        cell: (key) => [
          lastUse(key),
          el("small", { class: "line" }, "Created ", date(key.created_at)),
        ],
        sort: (key) => `${key.last_used_at ?? ""} ${key.created_at}`,
      },
      {
        title: "Expires",
        cell: (key) =>
          key.expires_at ? [date(key.expires_at), line(relative(key.expires_at))] : "Never",
        sort: (key) => key.expires_at ?? "never",
      },
      onChange && {
        title: "Actions",
        kind: "actions",
        cell: (key) => (key.status === "revoked" ? NONE : buttons(key, onChange)),
      },
    ],
    rows: keys,
    key: (key) => key.id,
    empty: isOfOneClient ? "This client has no API keys." : "No API keys found.",
  });
}

/** @param {string | null | undefined} text */
function line(text) {
  return text && el("small", { class: "line wrap" }, el("bdi", {}, text));
}

/** @param {Key} key */
function lastUse({ last_used_at, is_never_used }) {
  if (!last_used_at) return is_never_used ? "Never" : "Unknown";
  // Only the minute is recorded.
  const isRecent = Date.now() - Date.parse(last_used_at) < 60_000;
  const text = isRecent ? "This minute" : relative(last_used_at);
  return el("time", { datetime: last_used_at, title: clock(last_used_at) }, text);
}

/** @param {Key} key */
function access({ roles, scopes, allow_from }) {
  const lists = Object.entries({ Roles: roles, Scopes: scopes, "Only from": allow_from }).filter(
    ([, list]) => list.length > 0,
  );
  if (lists.length === 0) return NONE;
  return lists.map(([name, list]) => el("div", {}, el("small", {}, `${name}: `), list.join(", ")));
}

/** @param {Key} key */
function state(key) {
  return key.is_expired && key.status !== "revoked" ? "expired" : key.status;
}

/** @param {Key} key */
function status(key) {
  const oldEnds = key.secrets[1]?.ends_at;
  const isOverlapping = state(key) === "active" && oldEnds && Date.parse(oldEnds) > Date.now();
  return [
    badge(state(key)),
    isOverlapping && line(`Old secret ends ${relative(oldEnds)}`),
    key.warnings?.map((warning) => line(capitalize(warning))),
  ];
}

/** @param {Key} key @param {() => void} onChange */
function buttons(key, onChange) {
  const target = `key ${key.id} of ${key.client}`;
  return [
    button("Edit", target, () => editKey(key, onChange)),
    button("Rotate", target, () => rotateKey(key, onChange)),
    STATUS_CHANGES.filter(({ from }) => from.includes(key.status)).map((change) =>
      button(change.verb, target, () => changeKeyStatus(key, change, onChange), change.tone),
    ),
  ];
}
