// Live: decisions as they happen. The nodes apply the filter.

import { clientLine } from "../client-link.js";
import { el } from "../dom.js";
import { NONE, clock, duration, number, pairLines, shortLabel } from "../format.js";
import { API_NAMES, reasonLabel } from "../labels.js";
import { table } from "../table.js";
import { badge, code, field, form, limitLink, link } from "../widgets.js";

/** Rows of one update, and of the page. */
const UPDATE_ROWS = 20;
const KEPT_ROWS = 100;

const VERDICTS = [
  ["", "All"],
  ["deny,error", "Denied or error"],
  ["deny", "Denied"],
  ["shadow", "Would deny (shadow)"],
  ["error", "Error"],
  ["allow", "Allowed"],
];
const APIS = [["", "All"], ...Object.entries(API_NAMES)];

/** @param {import("../types.js").Context} context @returns {import("../types.js").Page} */
export default function live(context) {
  const { verdict, api, limit, contains } = context.search;
  let [rows, count, notShown] = [[], 0, 0];
  return {
    stream: { show: "decisions", verdict, api, limit, contains, rows: UPDATE_ROWS },
    controls: form(
      "Filter decisions",
      "Filter",
      context.go,
      field("Decision", "verdict", { options: VERDICTS, value: verdict }),
      field("API", "api", { options: APIS, value: api }),
      field("Limit contains", "limit", { value: limit, type: "search", maxlength: 200 }),
      field("Client, IP, path or trace ID", "contains", {
        value: contains,
        type: "search",
        maxlength: 200,
      }),
    ),
    receive({ decisions = [], decisions_not_shown }) {
      notShown += decisions_not_shown;
      // Rows would move away under the keyboard's focus.
      if (document.activeElement.closest("tbody")) notShown += decisions.length;
      else
        rows = [...decisions.map((row) => ({ ...row, id: count++ })), ...rows].slice(0, KEPT_ROWS);
    },
    draw: ({ nodes }) =>
      table({
        title: "Decisions",
        note:
          notShown > 0
            ? `Sampled: about ${number(notShown)} omitted. Filter by limit or client to see more.`
            : `Up to ${KEPT_ROWS} decisions, newest first.`,
        columns: columns(nodes.length > 1),
        rows,
        key: (row) => row.id,
        empty: "No decisions yet. Waiting for requests…",
      }),
  };
}

function columns(hasNodes) {
  return [
    {
      title: "Time",
      cell: (row) =>
        el("time", { datetime: row.at }, clock(row.at), el("small", {}, row.at.slice(-5, -1))),
    },
    {
      title: "Decision",
      cell: (row) => [
        badge(row.verdict),
        row.reason &&
          row.reason !== "limit" &&
          el(
            "small",
            { class: "line", title: `Reason code: ${row.reason}` },
            reasonLabel(row.reason),
          ),
      ],
    },
    {
      title: "Request",
      kind: "text",
      cell: (row) => [code(shortLabel(row.subject)), origin(row), clientLine(row)],
    },
    {
      title: "Limit",
      kind: "text",
      cell: (row) => [
        limitLink(row.limit),
        row.applied && el("small", { class: "line" }, el("bdi", {}, row.applied)),
      ],
    },
    { title: "Remaining", kind: "number", cell: (row) => number(row.remaining) },
    { title: "Retry after", kind: "number", cell: (row) => duration(row.retry_after_seconds) },
    { title: "API", cell: (row) => API_NAMES[row.api] ?? row.api },
    hasNodes && { title: "Node", cell: (row) => row.node },
    { title: "Details", kind: "actions", cell: explainLink },
  ];
}

function origin({ route, identity, caller, address, trace_id }) {
  const parts = [
    route && `route ${route}`,
    identity !== caller?.client && identity,
    address,
    trace_id && `trace ${trace_id}`,
  ].filter(Boolean);
  return parts.length > 0 && el("small", { class: "line" }, el("bdi", {}, parts.join(" · ")));
}

function explainLink(row) {
  const text = ["Explain", el("span", { class: "unseen" }, ` ${shortLabel(row.subject)}`)];
  if (row.domain != null) {
    const entries = (row.entries ?? []).map(({ key, value }) => `${key}=${value}`).join("\n");
    return link("explain", { domain: row.domain, entries }, text);
  }
  const request = /^(\S+) (\S*\/\S*)$/.exec(row.subject);
  if (!request || row.subject.endsWith("…")) return NONE;
  const { roles, scopes, limits = {}, labels = {}, ...names } = row.caller ?? {};
  const parameters = {
    method: request[1],
    url: `http://${request[2]}`,
    client_ip: row.address,
    // The headers that selected the route are not recorded.
    route: row.route,
    ...names,
    roles: roles?.join("\n"),
    scopes: scopes?.join("\n"),
    limits: pairLines(limits).join("\n"),
    labels: pairLines(labels).join("\n"),
  };
  return link("explain", parameters, text);
}
