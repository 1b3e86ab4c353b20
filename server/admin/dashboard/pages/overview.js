// Overview: how much traffic there is, how much of it is denied, and whose.

import { trafficChart } from "../chart.js";
import { el } from "../dom.js";
import { counterName, milliseconds, number, percent, plural } from "../format.js";
import { API_NAMES } from "../labels.js";
import { table } from "../table.js";
import { code, facts, isOver, limitLink, link, tile } from "../widgets.js";

const ROWS = 20;
const TOP = 5;

/** Seconds over which the current rate is averaged. */
const RATE_SECONDS = 5;

const sum = (values) => values.reduce((total, value) => total + value, 0);
const rate = (seconds) =>
  sum(seconds.slice(-RATE_SECONDS)) / Math.max(1, Math.min(seconds.length, RATE_SECONDS));

/** @param {import("../types.js").Context} context @returns {import("../types.js").Page} */
export default function overview({ search }) {
  const isRecent = search.range === "2m";
  return {
    stream: { show: "traffic,top,counters", rows: ROWS, keys: TOP },
    draw: ({ traffic = [], limits = [], counters = [], cut = [] }) => [
      totals(traffic, counters, cut.includes("counters")),
      traffic.length > 0 && ranges(isRecent),
      el(
        "div",
        { class: "columns", "data-key": "apis" },
        traffic.map((row) => api(row, isRecent)),
        traffic.length === 0 && el("p", { class: "card empty" }, "No requests in the last hour."),
      ),
      el("div", { class: "columns", "data-key": "top" }, topLimits(limits), topClients(limits)),
    ],
  };
}

function totals(traffic, counters, isCut) {
  const denied = sum(traffic.map((row) => rate(row.denied)));
  const all = denied + sum(traffic.map((row) => rate(row.allowed)));
  const limited = counters.filter((row) => isOver(row) && !row.shadow).length;
  // The list has the limited ones first.
  const atLeast = (count, isCut) => `${number(count)}${isCut ? "+" : ""}`;
  const close = `${atLeast(counters.length - limited, isCut)} near a limit`;
  const late = plural(sum(traffic.map((row) => row.late)), "late response");
  return el(
    "dl",
    { class: "tiles" },
    tile("Requests/s", number(all), `over the last ${RATE_SECONDS} s`),
    tile("Denied/s", number(denied), all > 0 && `${percent(denied, all)} of requests`),
    tile(
      "Limited now",
      link(
        "counters",
        {},
        atLeast(limited, isCut && limited === counters.length),
        el("span", { class: "unseen" }, " limited counters"),
      ),
      close,
    ),
    tile("Errors in the last minute", number(sum(traffic.map((row) => row.errors))), late),
  );
}

function ranges(isRecent) {
  const range = (href, isCurrent, text) =>
    el("a", { href, "aria-current": isCurrent && "true" }, text);
  return el(
    "div",
    { class: "tabs", role: "group", "aria-label": "Range of the charts", "data-key": "ranges" },
    range("#/overview", !isRecent, "Last hour"),
    range("#/overview?range=2m", isRecent, "Last 2 minutes"),
  );
}

function api(row, isRecent) {
  const latency = (bound) => bound != null && `≤ ${milliseconds(bound)}`;
  return el(
    "section",
    { class: "card", "data-key": row.api },
    el("h2", {}, API_NAMES[row.api] ?? row.api),
    trafficChart(row, isRecent),
    facts([
      ["Allowed", `${number(rate(row.allowed))}/s`],
      ["Denied", `${number(rate(row.denied))}/s`],
      ["p50 latency", latency(row.p50_ms)],
      ["p99 latency", latency(row.p99_ms)],
    ]),
  );
}

function topLimits(limits) {
  return table({
    title: "Top limits",
    note: `Top ${TOP} by denials in the last minute.`,
    columns: [
      {
        title: "Limit",
        kind: "text",
        cell: (row) => [limitLink(row.limit), row.shadow && " (shadow)"],
      },
      { title: "Hits", kind: "number", cell: (row) => number(row.hits) },
      { title: "Denied", kind: "number", cell: (row) => number(row.over) },
      { title: "Denied %", kind: "number", cell: (row) => percent(row.over, row.hits) },
    ],
    rows: limits.slice(0, TOP),
    key: (row) => row.limit,
    empty: "No hits in the last minute.",
  });
}

function topClients(limits) {
  const keys = limits.flatMap(({ limit, top_hits = [], top_over = [] }) => {
    const hitsOf = (list, key) => list.find((other) => other.key === key)?.hits;
    const all = new Map([...top_over, ...top_hits].map((row) => [row.key, row]));
    return [...all.values()].map((row) => ({
      ...row,
      limit,
      over: hitsOf(top_over, row.key) ?? 0,
    }));
  });
  return table({
    title: "Top clients",
    note: `Top ${TOP} by denials in the last minute.`,
    columns: [
      {
        title: "Counter",
        kind: "text",
        cell: (row) => link("counters", { contains: row.label }, code(counterName(row.label))),
      },
      { title: "Limit", kind: "text", cell: (row) => limitLink(row.limit) },
      { title: "Hits", kind: "number", cell: (row) => number(row.hits) },
      { title: "Denied", kind: "number", cell: (row) => number(row.over) },
    ],
    rows: keys.sort((one, other) => other.over - one.over || other.hits - one.hits).slice(0, TOP),
    key: (row) => `${row.limit} ${row.key}`,
    empty: "No hits in the last minute.",
  });
}
