// Counters: who is limited now, who is close, and any counter by its label.

import { call, query } from "../api.js";
import { block, callerOf } from "../block-dialog.js";
import { clientOf } from "../client-link.js";
import { confirm } from "../dialog.js";
import { el } from "../dom.js";
import { NONE, counterName, number, shortLabel } from "../format.js";
import { isConcurrent, isCredits, resetsIn, usedMeter } from "../quota.js";
import { configuredLimits } from "../resource.js";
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
  roleHint,
} from "../widgets.js";

const ROWS = 100;

/** @param {import("../types.js").Context} context @returns {import("../types.js").Page} */
export default function counters(context) {
  // A label that was cut ends in a mark that no label contains.
  const contains = (context.search.contains ?? "").replace(/…$/, "");
  const limits = configuredLimits(context);
  let found = null;
  // A search reads the whole ledger, so it runs when it is asked for, and not with every update.
  const search = () =>
    contains &&
    context.load(
      call("GET", `counters?${query({ contains, limit: ROWS, after: context.search.after })}`).then(
        (answer) =>
          (found = {
            ...answer,
            counters: answer.counters.map((row) => ({ ...row, refill: row.limit ?? {} })),
          }),
      ),
    );
  search();
  const actions = context.may("operator") && {
    title: "Action",
    kind: "actions",
    cell: (row) => [
      isConcurrent(row.refill)
        ? button("Release", shortLabel(row.label), () => release(row, search))
        : button("Reset", shortLabel(row.label), () => reset(row, search)),
      callerOf(row) && button("Block", callerOf(row).name, () => block(callerOf(row)), "danger"),
    ],
  };
  return {
    stream: { show: "counters", contains, rows: ROWS },
    controls: form(
      "Search counters",
      "Search",
      context.go,
      field("Counter contains", "contains", { value: contains, type: "search", maxlength: 200 }),
    ),
    receive: limits.refresh,
    draw(activity) {
      const byPath = new Map(limits.value?.map((limit) => [limit.path, limit]));
      const near = (activity.counters ?? []).map((row) => ({
        ...row,
        refill: { window: byPath.get(row.limit)?.window, concurrent: row.concurrent },
      }));
      const nobody = contains ? "No matching client" : "No client";
      const shadowed = near.filter((row) => isOver(row) && row.shadow);
      return [
        nearTable(
          "Limited now",
          near.filter((row) => isOver(row) && !row.shadow),
          actions,
          `${nobody} is limited.`,
          "Counters that are exhausted or had a denial in the last 10 seconds.",
        ),
        shadowed.length > 0 &&
          nearTable(
            "Over a shadow limit",
            shadowed,
            actions,
            "",
            "Shadow limits are not enforced, so these requests are allowed.",
          ),
        nearTable(
          "Near limit",
          near.filter((row) => !isOver(row)),
          actions,
          `${nobody} is near a limit.`,
        ),
        cutNote(activity, "counters", "Some counters are omitted. Search to find them."),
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
  cell(row) {
    const [name, text] = [clientOf(row), code(counterName(row.label))];
    return name ? link("clients", { name }, text) : text;
  },
  sort: (row) => row.label,
};
const resets = {
  title: "Resets in",
  kind: "number",
  cell: (row) => resetsIn(row.reset_after_seconds, row.refill),
  sort: (row) => (isCredits(row.refill) ? Infinity : row.reset_after_seconds),
};

function nearTable(title, rows, actions, empty, note) {
  const columns = [
    label,
    {
      title: "Limit",
      kind: "text",
      cell: (row) => [limitLink(row.limit), row.shadow && [" ", badge("shadow", "Shadow")]],
      sort: (row) => row.limit,
    },
    { title: "Used", cell: (row) => usedMeter(row, row.number, row.refill) },
    {
      title: "Denied (last minute)",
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
  const used = (row) =>
    row.limit.unlimited
      ? `${number(isConcurrent(row.refill) ? row.held : row.hits)} of unlimited`
      : usedMeter(row, row.limit.burst, row.refill);
  return table({
    title: "Search results",
    note: `Search again to refresh.${next ? ` Showing ${ROWS} per page.` : ""}`,
    columns: [
      label,
      {
        title: "Limit",
        kind: "text",
        cell: (row) => [limitLink(row.limit?.path), row.shadow && [" ", badge("shadow", "Shadow")]],
      },
      { title: "Used", cell: (row) => (row.limit ? used(row) : NONE) },
      { title: "Reserved or leased", kind: "number", cell: (row) => number(row.held + row.leased) },
      resets,
      actions,
    ],
    rows,
    key: (row) => row.key,
    empty: "No matching counters.",
  });
}

function reset({ key, label, refill }, then) {
  const effect = isCredits(refill)
    ? "The starting balance is restored, and unspent top-ups stay."
    : "Usage returns to zero on every node.";
  confirm({
    title: "Reset this counter?",
    body: [
      el("p", {}, code(shortLabel(label))),
      el("p", {}, `${effect} The reset is recorded in the audit log.`),
    ],
    verb: "Reset",
    run: () => call("DELETE", `counters/${key}`).then(() => `Reset ${shortLabel(label)}.`),
    then,
  });
}

function release({ key, label }, then) {
  confirm({
    title: "Release the slots of this counter?",
    body: [
      el("p", {}, code(shortLabel(label))),
      el("p", {}, "Their requests keep running, and are charged when they end."),
    ],
    verb: "Release",
    run: () =>
      call("POST", "reservations/release", { key }).then(
        ({ more }) => `Released ${more ? "some" : "the"} slots of ${shortLabel(label)}.`,
      ),
    then,
  });
}
