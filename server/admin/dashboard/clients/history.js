// A client's usage history: a chart for each metered counter, and the export.

import { call, download, query } from "../api.js";
import { dayChart } from "../chart.js";
import { notify } from "../dialog.js";
import { el } from "../dom.js";
import { number } from "../format.js";
import { namedLimit } from "../resource.js";
import { cardHeading } from "../table.js";
import { button, code, facts } from "../widgets.js";

/** @import { Limit, UsageTotal } from "../types.js" */
/** @typedef {{totals: UsageTotal[], next?: string}} Totals */
/** @typedef {{days: Totals, windows: Totals}} History */

/** A counter keeps 62 days. */
const DAYS = 60;
const DAY_MS = 86_400_000;

/** The export has the other counters and windows. */
const CHARTS_MAX = 6;
const WINDOWS_MAX = 6;

/** @param {string} client @returns {Promise<History>} */
export async function fetchHistory(client) {
  const [days, windows] = await Promise.all(
    ["day", "window"].map((by) =>
      call("GET", `usage/history?${query({ client, by, period: "kept", limit: 1000 })}`),
    ),
  );
  return { days, windows };
}

/** @param {string} client @param {History} history @param {Limit[]} limits */
export function historyCard(client, { days, windows }, limits) {
  /** @param {UsageTotal} total */
  const counter = (total) => `${total.limit} ${total.of}`.trim();
  const [daysOf, windowsOf] = [days, windows].map(({ totals }) => Map.groupBy(totals, counter));
  // The last counter of a full page may be followed by others, whose days are unknown.
  const known = [...windowsOf].filter(([name]) => !days.next || daysOf.has(name));
  const shown = known.sort(([one], [other]) => one.localeCompare(other)).slice(0, CHARTS_MAX);
  const tools = [
    shown.length > 0 && [
      button("Download usage", "as CSV", () => save(client, "history", "", { period: "kept" })),
      button("Download by day", "as CSV", () =>
        save(client, "history", "-by-day", { period: "kept", by: "day" }),
      ),
    ],
    button("Download plans", "as CSV", () => save(client, "plans", "-plans", {})),
  ];
  const charts = shown.map(([name, totals]) => {
    const limit = namedLimit(limits, totals[0].limit);
    return el(
      "div",
      { class: "series", "data-key": name },
      el("h3", {}, el("bdi", {}, name)),
      dayChart(everyDay(corrected(daysOf.get(name) ?? []), limit?.time_zone)),
      facts(corrected(totals).slice(-WINDOWS_MAX).map(windowTotal)),
    );
  });
  const empty = limits.some((limit) => limit.metered)
    ? "This client has no metered usage yet."
    : ["No limit keeps a usage history. Set ", code("metered: true"), " on one."];
  return el(
    "section",
    { class: "card", "data-key": "usage" },
    cardHeading("Usage", tools),
    shown.length > 0 ? el("div", { class: "columns" }, charts) : el("p", { class: "empty" }, empty),
    (windows.next || shown.length < windowsOf.size) &&
      el("p", { class: "note" }, "Some counters are omitted. The download has all of them."),
  );
}

/** Adds each correction to its total, which comes before it. @param {UsageTotal[]} rows */
function corrected(rows) {
  const groups = Map.groupBy(rows, (row) => row.start ?? row.date);
  return Array.from(groups.values(), (group) => ({
    ...group[0],
    used: group.reduce((sum, row) => sum + row.used, 0),
    estimated: group.reduce((sum, row) => sum + row.estimated, 0),
  }));
}

/** @param {UsageTotal} total @returns {[string, string]} */
function windowTotal({ date, used, closed, estimated }) {
  const unmeasured = estimated ? `, ${number(estimated)} estimated` : "";
  return [`From ${date}`, `${number(used)}${closed ? "" : " so far"}${unmeasured}`];
}

/**
 * The last days up to today, including those without hits, which the API omits.
 * @param {UsageTotal[]} totals Oldest first.
 * @param {string} [timeZone]
 */
function everyDay(totals, timeZone) {
  const used = new Map(totals.map((total) => [total.date, total.used]));
  const last = Math.max(Date.parse(today(timeZone)), Date.parse(totals.at(-1)?.date ?? "1970"));
  return Array.from({ length: DAYS }, (_, index) => {
    const date = new Date(last - (DAYS - 1 - index) * DAY_MS).toISOString().slice(0, 10);
    return { date, used: used.get(date) ?? 0 };
  });
}

/** As `2026-11-01`. @param {string} [timeZone] */
function today(timeZone = "UTC") {
  try {
    return new Date().toLocaleDateString("sv", { timeZone });
  } catch {
    // The node knows a zone that the browser does not.
    return new Date().toISOString().slice(0, 10);
  }
}

/**
 * Saves an export for a spreadsheet, and says if older totals are missing from it.
 * @param {string} client
 * @param {"history" | "plans"} report
 * @param {string} suffix The end of the file's name.
 * @param {Record<string, string>} parameters
 */
async function save(client, report, suffix, parameters) {
  const name = `usage-${client.replace(/[^\p{L}\p{N}_-]+/gu, "_")}${suffix}.csv`;
  const path = `usage/${report}?${query({ client, format: "spreadsheet", ...parameters })}`;
  await download(path, name).then(
    (warning) => warning && notify(`The download may be incomplete: ${warning}`, "bad"),
    (error) => notify(`Cannot download the usage: ${error.message}`, "bad"),
  );
}
