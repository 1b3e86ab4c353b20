// One client's page. It also works for a client without a record, which has only keys or counters.

import { ApiError, call, query } from "../api.js";
import { clientOf } from "../client-link.js";
import { el } from "../dom.js";
import { capitalize, pairLines } from "../format.js";
import { createKey } from "../key-dialogs.js";
import { keyTable } from "../key-table.js";
import { configuredLimits, resource } from "../resource.js";
import { cardHeading } from "../table.js";
import { badge, button, code, date, facts, link, roleHint } from "../widgets.js";
import {
  changeStatus,
  changeTier,
  deleteRecord,
  editClient,
  recordPath,
  topUp,
} from "./dialogs.js";
import { fetchHistory, historyCard } from "./history.js";
import { denialTable, grantTable, isSpent, quotaTable, trailTable } from "./tables.js";

/** @import { Balance, Child, Context, Decision, Keys, Page, Usage } from "../types.js" */
/** @import { Subject } from "./dialogs.js" */

const DENIALS_MAX = 8;

/** The nodes filter by a part of a text, so an update also has rows of similar names. */
const UPDATE_ROWS = 200;

/** Characters of a name that fit into a filter of /v1/activity, whatever their bytes. */
const FILTER_CHARS = 50;

const USAGE_AGE_MAX_MS = 2000;
const HISTORY_AGE_MAX_MS = 10_000;
const RECORD_AGE_MAX_MS = 30_000;

/** @param {Context} context @param {string} name @returns {Page} */
export default function details(context, name) {
  const ofClient = query({ client: name });
  const client = resource(context, RECORD_AGE_MAX_MS, () => fetchClient(name));
  const keys = resource(
    context,
    RECORD_AGE_MAX_MS,
    () => /** @type {Promise<Keys>} */ (call("GET", `keys?${ofClient}`)),
  );
  const usage = resource(
    context,
    USAGE_AGE_MAX_MS,
    () => /** @type {Promise<Usage>} */ (call("GET", `usage?${ofClient}`)),
  );
  const history = resource(context, HISTORY_AGE_MAX_MS, () => fetchHistory(name));
  const credits = resource(
    context,
    HISTORY_AGE_MAX_MS,
    () => /** @type {Promise<{balances: Balance[]}>} */ (call("GET", `usage/balances?${ofClient}`)),
  );
  const limits = configuredLimits(context);
  const reload = () => [client, keys, usage, credits].forEach((one) => one.reload());
  const onChange = context.may("operator") && reload;
  const contains = [...name].slice(0, FILTER_CHARS).join("");
  /** @type {(Decision & {id: number})[]} */
  let denials = [];
  let count = 0;
  return {
    title: `Client ${name}`,
    stream: { show: "decisions,events", verdict: "deny", contains, rows: UPDATE_ROWS },
    receive({ decisions = [], events = [] }) {
      // Every change is an audit event, on whichever node.
      if (events.some((row) => row.event === "audit")) reload();
      for (const one of [client, keys, usage, credits, history, limits]) one.refresh();
      const own = decisions.filter((row) => clientOf(row) === name);
      denials = [...own.map((row) => ({ ...row, id: count++ })), ...denials].slice(0, DENIALS_MAX);
    },
    draw: () => [
      el(
        "p",
        {},
        link("clients", {}, "All clients"),
        " · ",
        link("live", { contains }, "Live decisions for this client"),
      ),
      // Quotas and their history need a cluster's leader. A client can be managed without them.
      client.value && summary(client.value, usage.value, onChange),
      usage.value &&
        quotaTable(
          usage.value,
          limits.value ?? [],
          onChange && ((row) => topUp(name, row, reload)),
        ),
      credits.value && grantTable(credits.value.balances),
      history.value && limits.value && historyCard(name, history.value, limits.value),
      keys.value && keyCard(name, keys.value, onChange),
      client.value &&
        el(
          "div",
          { class: "columns", "data-key": "recent" },
          denialTable(denials),
          trailTable(client.value.record),
        ),
      roleHint(context, "operator", "change a client"),
    ],
  };
}

/** @param {string} name @returns {Promise<Subject>} */
async function fetchClient(name) {
  const [record, { tiers }] = await Promise.all([
    call("GET", recordPath(name)).catch((error) => {
      if (error instanceof ApiError && error.status === 404) return null;
      throw error;
    }),
    call("GET", "clients?limit=1"),
  ]);
  return { name, record, tiers };
}

/** @param {Subject} client @param {Usage | undefined} usage @param {false | (() => void)} onChange */
function summary(client, usage, onChange) {
  const { name, record } = client;
  const isSuspended = record?.status === "suspended";
  const state = isSuspended ? "suspended" : usage && isLimited(usage) ? "limited" : "active";
  const tools = onChange && [
    button("Change tier", "", () => changeTier(client, onChange), "primary"),
    button("Edit", "client", () => editClient(client, onChange)),
    button(isSuspended ? "Activate" : "Suspend", "client", () => changeStatus(client, onChange)),
    record && button("Delete record", "", () => deleteRecord(name, onChange), "danger"),
  ];
  const warnings = new Set([...(record?.warnings ?? []), ...(usage?.warnings ?? [])]);
  return el(
    "section",
    { class: "card", "data-key": "account" },
    cardHeading("Account", tools),
    facts([
      ["Status", badge(state)],
      ["Tier", record?.tier ?? (usage?.tier ? `${usage.tier} (from its API key)` : "None")],
      ["Own quotas", record && pairs(record.limits)],
      ["Billing day", record && (record.billing_day ?? 1)],
      ["Accepted providers", record?.providers.join(", ")],
      ["Labels", record && pairs(record.labels)],
      ["Created", record && date(record.created_at)],
    ]),
    !record &&
      el(
        "p",
        { class: "note" },
        "This client has no record, so each of its API keys and JWTs has its own tier.",
      ),
    [...warnings].map((warning) => el("p", { class: "banner warn" }, capitalize(warning))),
  );
}

/** A used-up quota denies nothing while a limit that takes its excess has room. @param {Usage} usage */
function isLimited({ limits }) {
  /** @param {string} name */
  const hasRoom = (name) =>
    limits.some((row) => row.limit === name && (row.unlimited || row.remaining > 0));
  const spare = limits.flatMap((row) => row.overflows_to ?? []);
  const spent = limits.filter((row) => isSpent(row) && !spare.includes(row.limit));
  return spent.some((row) => !row.overflows_to?.every(hasRoom));
}

/** @param {Record<string, string>} values @returns {Child} */
function pairs(values) {
  const all = pairLines(values);
  return all.length > 0 && all.map((pair) => el("div", {}, code(pair)));
}

/** @param {string} name @param {Keys} keys @param {false | (() => void)} onChange */
function keyCard(name, keys, onChange) {
  const tools = [
    keys.next && link("keys", { contains: name }, "More keys"),
    onChange && button("Create an API key", "", () => createKey(name, onChange)),
  ];
  return keyTable(keys, { onChange, isOfOneClient: true, tools });
}
