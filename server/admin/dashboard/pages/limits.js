// Limits: what is configured, how much each limit is used, and by whom.

import { call } from "../api.js";
import { el } from "../dom.js";
import { NONE, counterName, limitName, number, percent, words } from "../format.js";
import { allowance, isCredits } from "../quota.js";
import { table } from "../table.js";
import { badge, code, facts, field, form, limitLink, link } from "../widgets.js";

/** Bytes of a filter that the API takes. A longer name is found by its end, which differs most. */
const FILTER_CHARS = 64;

const TOP_KEYS = 10;

/** @param {import("../types.js").Context} context @returns {import("../types.js").Page} */
export default function limits(context) {
  const { limit: chosen, filter = "" } = context.search;
  let [configured, hashes] = [null, null];
  return {
    stream: chosen
      ? { show: "top,limits", limit: chosen.slice(-FILTER_CHARS), keys: TOP_KEYS }
      : { show: "limits" },
    controls:
      !chosen &&
      form(
        "Filter limits",
        "Filter",
        context.go,
        field("Name or domain contains", "filter", { value: filter, type: "search" }),
      ),
    receive({ nodes }) {
      const now = nodes.map((node) => node.config_hash).join();
      if (hashes === now) return;
      hashes = now;
      context.load(call("GET", "limits").then((answer) => (configured = answer.limits)));
    },
    draw({ limits: used = [] }) {
      if (!configured) return null;
      const rows = join(configured, used);
      if (chosen)
        return details(
          chosen,
          rows.filter((row) => row.id === chosen || row.path === chosen),
        );
      return list(rows.filter((row) => `${row.id} ${row.name ?? ""}`.includes(filter)));
    },
  };
}

/** Each configured limit with its traffic, and then the traffic under names that requests chose. */
function join(configured, used) {
  const traffic = new Map(used.map((row) => [row.limit, row]));
  const rows = [...Map.groupBy(configured, (row) => row.path).values()].flatMap((siblings) =>
    siblings.map((row, index) => ({
      ...row,
      id: siblings.length > 1 ? `${row.path}[${index}]` : row.path,
    })),
  );
  const ids = new Set(rows.map((row) => row.id));
  const others = used
    .filter((row) => !ids.has(row.limit))
    .map((row) => ({ id: row.limit, shadow: row.shadow }));
  const withTraffic = (row) => ({
    ...row,
    used: traffic.get(row.id) ?? { hits: 0, over: 0, crossings: 0 },
  });
  return [...rows, ...others]
    .map(withTraffic)
    .sort((one, other) => other.used.over - one.used.over || other.used.hits - one.used.hits);
}

function algorithm(row) {
  if (row.window) return isCredits(row) ? "balance" : "calendar window";
  return row.algorithm && words(row.algorithm);
}

function list(rows) {
  const figure = (title, of) => ({
    title,
    kind: "number",
    cell: (row) => number(of(row.used)),
    sort: (row) => of(row.used),
  });
  return table({
    title: "All limits",
    note:
      "Last minute, all nodes. Estimated above 32 hits/s. " +
      "Shadow limits show what they would deny.",
    columns: [
      {
        title: "Limit",
        kind: "text",
        cell: (row) => [limitLink(row.id), row.shadow && [" ", badge("shadow", "Shadow")]],
        sort: (row) => limitName(row.id),
      },
      {
        title: "Quota",
        cell: (row) => {
          const detail = [row.time_zone, row.metered && "metered"].filter(Boolean).join(" · ");
          return [allowance(row.limit, row), detail && el("small", { class: "line" }, detail)];
        },
      },
      { title: "Algorithm", cell: (row) => algorithm(row) ?? NONE },
      { title: "If store unavailable", cell: (row) => row.on_unavailable ?? NONE },
      figure("Hits", (used) => used.hits),
      figure("Denied", (used) => used.over),
      {
        title: "Denied %",
        kind: "number",
        cell: ({ used }) => percent(used.over, used.hits),
        sort: ({ used }) => used.over / (used.hits || 1),
      },
      figure("Near limit", (used) => used.crossings),
    ],
    rows,
    key: (row) => row.id,
    empty: "No limits found.",
  });
}

function details(chosen, rows) {
  const back = el(
    "p",
    {},
    link("limits", {}, "All limits"),
    " · ",
    link("live", { limit: chosen.slice(-FILTER_CHARS) }, "Live decisions for this limit"),
  );
  if (rows.length === 0)
    return [back, el("p", { class: "card empty" }, "Unknown limit: ", code(chosen))];
  return [
    back,
    rows.map((row) => [
      summary(row),
      el(
        "div",
        { class: "columns" },
        topKeys("Most hits", row.used.top_hits),
        topKeys("Most denied", row.used.top_over),
      ),
    ]),
  ];
}

function summary(row) {
  return el(
    "section",
    { class: "card", "data-key": row.id },
    el("h2", {}, el("bdi", {}, limitName(row.id)), row.shadow && [" ", badge("shadow", "Shadow")]),
    facts([
      ["Path", code(row.id)],
      ["Domain", row.domain],
      ["Name", row.name],
      [isCredits(row) ? "Starting balance" : "Quota", allowance(row.limit, row)],
      ["Time zone", row.time_zone],
      ["Usage history", row.metered && "Kept (metered)"],
      ["Burst", row.burst !== row.limit && number(row.burst)],
      ["Algorithm", algorithm(row)],
      ["Overdraft", row.overdraft && "Every denied rate-limit call becomes debt"],
      ["Named limit", row.named],
      ["If store unavailable", row.on_unavailable],
      ["Hits (last minute)", number(row.used.hits)],
      ["Denied", `${number(row.used.over)} (${percent(row.used.over, row.used.hits)})`],
      ["Near limit", number(row.used.crossings)],
    ]),
  );
}

function topKeys(title, rows = []) {
  const columns = [
    {
      title: "Counter",
      kind: "text",
      cell: (row) => link("counters", { contains: row.label }, code(counterName(row.label))),
    },
    { title: "Hits", kind: "number", cell: (row) => number(row.hits) },
  ];
  const [note, empty] = [`Top ${TOP_KEYS} in the last minute.`, "No counters to show."];
  return table({ title, note, columns, rows, key: (row) => row.key, empty });
}
