// The tables of one client's page: its quotas, its top-ups, its denied requests and its audit trail.

import { el } from "../dom.js";
import { NONE, capitalize, counterName, number, words } from "../format.js";
import { callerLabel, reasonLabel } from "../labels.js";
import { allowance, isConcurrent, isCredits, resetsIn, usedMeter } from "../quota.js";
import { namedLimit } from "../resource.js";
import { table } from "../table.js";
import { badge, button, code, date, limitLink, time } from "../widgets.js";

/** @import { Balance, Client, Decision, Limit, Quota, Usage } from "../types.js" */

/** Older top-ups are shown only while they have credits that will expire. */
const GRANTS_MAX = 10;

/** Whether the client has used this quota up. Credits that it never had do not count. @param {Quota} quota */
export function isSpent(quota) {
  const isUsed = quota.number > 0 || quota.hits > 0;
  return quota.remaining === 0 && isUsed && !quota.unlimited && !quota.shadow;
}

/**
 * @param {Usage} usage
 * @param {Limit[]} limits
 * @param {false | ((quota: Quota) => void)} onTopUp False for a session that may change nothing.
 */
export function quotaTable({ limits: rows, is_cut }, limits, onTopUp) {
  /** A counter with other values than the client is topped up from the command line. @param {Quota} row */
  const takesCredits = (row) => isCredits(row) && !row.unlimited && !row.of;
  /** @param {Quota} row */
  const name = (row) => {
    const path = namedLimit(limits, row.limit)?.path;
    return [
      path ? limitLink(path) : row.limit,
      row.shadow && [" ", badge("shadow", "Shadow")],
      isSpent(row) && [" ", badge("limited", row.banned_until ? "Banned" : "Used up")],
      row.banned_until && el("small", { class: "line" }, "Until ", time(row.banned_until)),
      row.of && el("small", { class: "line wrap" }, el("bdi", {}, row.of)),
    ];
  };
  /** @param {Quota} row */
  const used = (row) => {
    if (row.unlimited) return number(isConcurrent(row) ? row.held : row.hits);
    if (row.number === 0 && !row.debt) return NONE;
    // The column beside it names the window.
    return usedMeter(row, row.burst || row.number, { concurrent: row.concurrent });
  };
  return table({
    title: "Quotas",
    note: is_cut && "Some counters are omitted. Search for them on the Counters page.",
    columns: [
      { title: "Limit", cell: name },
      {
        title: "Quota",
        cell: (row) => [allowance(row.number, row), terms(row, namedLimit(limits, row.limit))],
      },
      { title: "Used", cell: used },
      {
        title: "Remaining",
        kind: "number",
        cell: (row) => (row.unlimited ? NONE : number(row.remaining)),
      },
      { title: "Resets in", kind: "number", cell: (row) => resetsIn(row.reset_after_seconds, row) },
      onTopUp &&
        rows.some(takesCredits) && {
          title: "Action",
          kind: "actions",
          cell: (row) =>
            takesCredits(row) ? button("Top up", row.limit, () => onTopUp(row)) : NONE,
        },
    ],
    rows,
    key: (row) => `${row.limit} ${row.of}`,
    empty: ["No limit counts by ", code("client"), "."],
  });
}

/** What the plan adds to a quota. @param {Quota} row @param {Limit} [limit] */
function terms({ rolled_over, overflows_to, thresholds }, limit) {
  /** @param {string} it */
  const threshold = (it) => (it.endsWith("%") ? `${it} used` : `${number(Number(it))} left`);
  const all = [
    rolled_over && `Includes ${number(rolled_over)} rolled over`,
    overflows_to && `Then ${overflows_to.join(" or ")}`,
    limit?.wait_seconds && `Requests wait up to ${limit.wait_seconds} s`,
    thresholds && `Notifies at ${thresholds.map(threshold).join(", ")}`,
  ];
  return all.filter(Boolean).map((text) => el("small", { class: "line wrap" }, String(text)));
}

/** Absent for a client without top-ups. @param {Balance[]} balances */
export function grantTable(balances) {
  const all = balances.flatMap(({ limit, of, grants = [] }) =>
    grants.map((grant) => ({ ...grant, counter: `${limit} ${of}`.trim() })),
  );
  if (all.length === 0) return null;
  all.sort((one, other) => other.at.localeCompare(one.at));
  const expired = balances.reduce((sum, balance) => sum + (balance.expired ?? 0), 0);
  const rows = all.filter((row, index) => index < GRANTS_MAX || row.remaining);
  return table({
    title: "Top-ups",
    note: [
      "Credits that expire are spent first.",
      expired > 0 && ` ${number(expired)} have expired unspent.`,
      rows.length < all.length && [" For older top-ups, run ", code("tollgate credits list"), "."],
    ],
    columns: [
      { title: "Added", cell: (row) => date(row.at) },
      { title: "ID", kind: "text", cell: (row) => code(row.id) },
      { title: "Limit", kind: "text", cell: (row) => el("bdi", {}, row.counter) },
      { title: "Credits", kind: "number", cell: (row) => number(row.amount) },
      {
        title: "Left",
        kind: "number",
        cell: (row) => (row.remaining === undefined ? NONE : number(row.remaining)),
      },
      { title: "Expires", cell: (row) => (row.expires_at ? date(row.expires_at) : "Never") },
    ],
    rows,
    key: (row) => `${row.counter} ${row.id}`,
    empty: "No top-ups yet.",
  });
}

/** @param {(Decision & {id: number})[]} rows */
export function denialTable(rows) {
  return table({
    title: "Recent denials",
    note: "A sample of the latest, newest first.",
    columns: [
      { title: "Time", cell: (row) => time(row.at) },
      { title: "Request", kind: "text", cell: (row) => code(counterName(row.subject)) },
      {
        title: "Reason",
        kind: "text",
        cell: (row) =>
          row.reason === "limit" && row.limit
            ? ["Over the limit ", limitLink(row.limit)]
            : capitalize(reasonLabel(row.reason ?? NONE)),
      },
    ],
    rows,
    key: (row) => row.id,
    empty: "No recent denials.",
  });
}

/** @param {Client | null} record */
export function trailTable(record) {
  return table({
    title: "Audit trail",
    note: "The latest changes to the client, its API keys and its credits.",
    columns: [
      { title: "Time", cell: (row) => time(row.at) },
      {
        title: "Change",
        kind: "text",
        cell: (row) => [
          capitalize(words(row.action).replace(/^api /, "API ")),
          row.detail && el("small", { class: "line" }, el("bdi", {}, row.detail)),
        ],
      },
      { title: "By", kind: "text", cell: (row) => callerLabel(row.who) },
    ],
    rows: record?.trail ?? [],
    key: (row) => `${row.at} ${row.action}`,
    empty: record ? "No changes yet." : "Only a client with a record has an audit trail.",
  });
}
