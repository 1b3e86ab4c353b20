// Blocks: the networks, users and clients that every route denies.

import { call, query } from "../api.js";
import { block, blocked } from "../block-dialog.js";
import { confirm } from "../dialog.js";
import { el } from "../dom.js";
import { table } from "../table.js";
import { button, code, field, form, link, roleHint, time } from "../widgets.js";

/** @param {import("../types.js").Context} context @returns {import("../types.js").Page} */
export default function blocks(context) {
  const { ip, contains, after } = context.search;
  let found = null;
  const load = () =>
    context.load(
      call("GET", `blocks?${query({ ip, contains, after })}`).then((answer) => (found = answer)),
    );
  const mayChange = context.may("operator");
  const hasEnded = (row) => row.ends_at && Date.parse(row.ends_at) < Date.now();
  return {
    stream: { show: "events", contains: "audit", rows: 1 },
    controls: form(
      "Search blocks",
      "Search",
      context.go,
      field("Covers address", "ip", { value: ip, type: "search" }),
      field("Caller or reason contains", "contains", { value: contains, type: "search" }),
    ),
    receive(activity) {
      // Every change of a block is an audit event, on whichever node.
      if (!found || activity.events || found.blocks.some(hasEnded)) load();
    },
    draw: () =>
      found && [
        mayChange
          ? el(
              "div",
              { class: "buttons" },
              button("Block a caller", "", () => block({}, load), "primary"),
            )
          : roleHint(context, "operator", "manage blocks"),
        table({
          title: "Blocks",
          columns: [
            { title: "Blocked", kind: "text", cell: (row) => code(blocked(row)) },
            { title: "Reason", kind: "text", cell: (row) => el("bdi", {}, row.reason) },
            { title: "Created", cell: (row) => time(row.created_at) },
            { title: "Ends", cell: (row) => (row.ends_at ? time(row.ends_at) : "Never") },
            mayChange && {
              title: "Action",
              kind: "actions",
              cell: (row) => button("Delete", blocked(row), () => remove(row, load)),
            },
          ],
          rows: found.blocks,
          key: (row) => row.id,
          empty: ip || contains ? "No matching blocks." : "Nobody is blocked.",
        }),
        found.next && el("p", {}, link("blocks", { ip, contains, after: found.next }, "Next page")),
      ],
  };
}

function remove(row, then) {
  confirm({
    title: "Delete this block?",
    body: [
      el("p", {}, code(blocked(row))),
      el("p", {}, "Routes will accept the caller again. The change is recorded in the audit log."),
    ],
    verb: "Delete",
    run: () =>
      call("DELETE", `blocks/${row.id}`).then(({ warnings = [] }) =>
        [`Deleted the block of ${blocked(row)}`, ...warnings].join("; ").concat("."),
      ),
    then,
  });
}
