// Counters: who is limited now, who is close, and any counter by its label.

import { call, query } from "../api.js";
import { confirm } from "../dialog.js";
import { el } from "../dom.js";
import { NONE, counterName, duration, number } from "../format.js";
import { table } from "../table.js";
import {
  badge,
  button,
  code,
  cutNote,
  field,
  form,
  isOver,
  limitLink,
  link,
  meter,
  roleHint,
} from "../widgets.js";

const ROWS = 100;

/** @param {import("../app.js").Context} context @returns {import("../app.js").Page} */
export default function counters(context) {
  // A label that was cut ends in a mark that no label contains.
  const contains = (context.search.contains ?? "").replace(/…$/, "");
  let found = null;
  // A search reads the whole ledger, so it runs when it is asked for, and not with every update.
  const search = () =>
    contains &&
    context.load(
      call("GET", `counters?${query({ contains, limit: ROWS, after: context.search.after })}`).then(
        (answer) => (found = answer),
      ),
    );
  search();
  const actions = context.may("operator") && {
    title: "Action",
    kind: "actions",
    cell: (row) => button("Reset", row.label, () => reset(row, search)),
  };
  return {
    stream: { show: "counters", contains, rows: ROWS },
    controls: form(
      "Search counters",
      "Search",
      context.go,
      field("Label contains", "contains", { value: contains, type: "search", maxlength: 200 }),
    ),
    draw(activity) {
      const near = activity.counters ?? [];
      const shadowed = near.filter((row) => isOver(row) && row.shadow);
      return [
        nearTable(
          "Limited now",
          near.filter((row) => isOver(row) && !row.shadow),
          actions,
          "Nobody is limited.",
          "No hits are left, or a request was denied in the last 10 seconds.",
        ),
        shadowed.length > 0 &&
          nearTable("Over a shadow limit", shadowed, actions, "", "Their requests are allowed."),
        nearTable(
          "Close to a limit",
          near.filter((row) => !isOver(row)),
          actions,
          "Nobody is close to a limit.",
        ),
        cutNote(activity, "counters", "There are more counters than these. Search for others."),
        found && foundTable(found, actions),
        found?.next &&
          el(
            "p",
            { "data-key": "next" },
            link("counters", { contains, after: found.next }, "Next page of counters"),
          ),
        roleHint(context, "operator", "reset a counter"),
      ];
    },
  };
}

const label = {
  title: "Counter",
  kind: "text",
  cell: (row) => code(counterName(row.label)),
  sort: (row) => row.label,
};
const resets = {
  title: "Resets in",
  kind: "number",
  cell: (row) => duration(row.reset_after_seconds),
  sort: (row) => row.reset_after_seconds,
};

function nearTable(title, rows, actions, empty, note) {
  const columns = [
    label,
    {
      title: "Limit",
      kind: "text",
      cell: (row) => [limitLink(row.limit), row.shadow && [" ", badge("shadow")]],
      sort: (row) => row.limit,
    },
    { title: "Used", cell: (row) => meter(row.number - row.remaining, row.number) },
    {
      title: "Over in the last minute",
      kind: "number",
      cell: (row) => number(row.over),
      sort: (row) => row.over,
    },
    resets,
    actions,
  ];
  return table({ title, note, columns, rows, key: (row) => row.key, empty });
}

function foundTable({ counters: rows, next }, actions) {
  const used = ({ limit, remaining }) =>
    meter(limit.burst - remaining, limit.burst, undefined, remaining === 0 ? "bad" : "all");
  return table({
    title: "All counters that match",
    note: `As of the search.${next ? ` There are more than these ${ROWS}.` : ""}`,
    columns: [
      label,
      {
        title: "Limit",
        kind: "text",
        cell: (row) => [limitLink(row.limit?.path), row.shadow && [" ", badge("shadow")]],
      },
      { title: "Used", cell: (row) => (row.limit ? used(row) : NONE) },
      { title: "Held", kind: "number", cell: (row) => number(row.held + row.leased) },
      resets,
      actions,
    ],
    rows,
    key: (row) => row.key,
    empty: "No counter has this in its label.",
  });
}

function reset({ key, label }, then) {
  confirm({
    title: "Reset this counter?",
    body: [
      el("p", {}, code(label)),
      el(
        "p",
        {},
        "Its client gets the whole limit again, on every node. The audit log records who did it.",
      ),
    ],
    verb: "Reset",
    run: () => call("DELETE", `counters/${key}`).then(() => "The counter is reset."),
    then,
  });
}
