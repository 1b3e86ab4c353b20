// Keys: API keys, the tokens of operators, and who changed what.

import { call, query } from "../api.js";
import { el } from "../dom.js";
import { createKey } from "../key-dialogs.js";
import { keyTable } from "../key-table.js";
import { table } from "../table.js";
import { badge, button, code, eventLog, field, form, link, roleHint, time } from "../widgets.js";

/** @param {import("../types.js").Context} context @returns {import("../types.js").Page} */
export default function keys(context) {
  const { contains, after } = context.search;
  const audit = eventLog("Audit events", "No recent audit events.", (row) => row.event === "audit");
  let lists = null;
  const load = () =>
    context.load(
      Promise.all([call("GET", `keys?${query({ contains, after })}`), call("GET", "tokens")]).then(
        (answers) => (lists = answers),
      ),
    );
  const mayChange = context.may("operator");
  return {
    stream: { show: "events", contains: "audit", rows: 30 },
    controls: form(
      "Search API keys",
      "Search",
      context.go,
      field("Client, name or label contains", "contains", { value: contains, type: "search" }),
    ),
    receive(activity) {
      audit.add(activity);
      // Every change of a key or a token is an audit event, on whichever node.
      if (!lists || activity.events) load();
    },
    draw: () =>
      lists && [
        keyTable(lists[0], {
          onChange: mayChange && load,
          tools:
            mayChange &&
            button("Create an API key", "", () => createKey(undefined, load), "primary"),
        }),
        lists[0].next &&
          el(
            "p",
            { "data-key": "next" },
            link("keys", { contains, after: lists[0].next }, "Next page of keys"),
          ),
        tokenTable(lists[1].tokens),
        audit.draw(),
        roleHint(context, "operator", "manage API keys"),
      ],
  };
}

function tokenTable(rows) {
  const columns = [
    { title: "ID", cell: (row) => code(row.id) },
    { title: "Name", kind: "text", cell: (row) => row.name },
    {
      title: "Role",
      cell: (row) =>
        row.role ?? `Decision API only (permissions: ${row.permissions.join(", ") || "none"})`,
    },
    { title: "Status", cell: (row) => badge(row.is_expired ? "expired" : "active") },
    { title: "Expires", cell: (row) => (row.expires_at ? time(row.expires_at) : "Never") },
  ];
  return table({
    title: "Admin tokens",
    columns,
    rows,
    key: (row) => row.id,
    empty: ["No admin tokens. Create one with ", code("tollgate admin token create"), "."],
  });
}
