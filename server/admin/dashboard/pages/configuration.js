// Configuration: which one each node decides by, and why one was refused. The files themselves may
// hold secrets, so no API shows them.

import { el } from "../dom.js";
import { NONE, number } from "../format.js";
import { table } from "../table.js";
import { badge, code, cutNote, eventLog, link, time } from "../widgets.js";

/** The events that are about the configuration, the environment or certificates. */
const EVENTS =
  /config|reload|environment|xds|tls|variable|listener_open|limit_key|route_mismatch/;

const AUTH = new Map([
  ["none", "None (public)"],
  ["deny", "Denies all requests"],
]);

/** @returns {import("../types.js").Page} */
export default function configuration() {
  const events = eventLog("Configuration events", "No configuration events.", (row) =>
    EVENTS.test(row.event),
  );
  return {
    stream: { show: "status,routes,events", rows: 200 },
    receive: events.add,
    draw(activity) {
      const { nodes, routes = [] } = activity;
      const answered = nodes.filter((node) => node.status);
      return [
        answered.filter((node) => node.status.config.failure).map(refusal),
        sourceTable(answered),
        routeTable(routes),
        cutNote(activity, "routes", "Too many routes to list; some are omitted."),
        listenerTable(answered),
        events.draw(),
      ];
    },
  };
}

function refusal({ name, status: { config } }) {
  const then = config.loaded_at
    ? "Reload failed. The previous configuration stays active."
    : "The node cannot decide requests until these errors are fixed.";
  return el(
    "section",
    { class: "card", "data-key": `refused ${name}` },
    el("h2", {}, `Configuration of node ${name} `, badge("rejected")),
    el("p", {}, time(config.failed_at), `: ${then}`),
    el("pre", {}, config.failure),
  );
}

function sourceTable(nodes) {
  const ofConfig = (title, cell, kind) => ({
    title,
    kind,
    cell: (node) => cell(node.status.config),
  });
  const connection = (server) =>
    server &&
    el(
      "small",
      { class: "line" },
      server.connected ? "Connected" : `Disconnected: ${server.failure ?? "connecting"}`,
    );
  return table({
    title: "Active configuration",
    note: "Nodes reload changed files automatically. The hash covers file names and contents.",
    columns: [
      { title: "Node", cell: (node) => node.name },
      ofConfig("Source", (config) => [code(config.source), connection(config.server)], "text"),
      ofConfig("Hash", (config) => code(config.hash.slice(0, 8))),
      ofConfig("Loaded", (config) => time(config.loaded_at)),
      ofConfig("Domains", (config) => number(config.domains), "number"),
      ofConfig("Limits", (config) => number(config.limits), "number"),
      ofConfig("Successful loads", (config) => number(config.loads_ok), "number"),
      ofConfig("Failed loads", (config) => number(config.loads_failed), "number"),
    ],
    rows: nodes,
    key: (node) => node.name,
    empty: "",
  });
}

function routeTable(rows) {
  const columns = [
    { title: "Route", cell: (row) => row.id, sort: (row) => row.id },
    { title: "Methods", cell: (row) => row.methods.join(", ") || "Any" },
    { title: "Path", kind: "text", cell: (row) => code(row.path), sort: (row) => row.path },
    {
      title: "Authentication",
      kind: "text",
      cell: (row) => AUTH.get(row.auth) ?? (row.auth || NONE),
      sort: (row) => row.auth,
    },
    {
      title: "Limits",
      kind: "text",
      cell: ({ limits = [] }) =>
        limits.length > 0
          ? limits.map((name, index) => [
              index > 0 && ", ",
              link("limits", { filter: `tollgate.limit_${name}` }, name),
            ])
          : NONE,
    },
    { title: "Action", kind: "text", cell: (row) => row.action ?? "authorization only" },
  ];
  return table({
    title: "Routes",
    columns,
    rows,
    key: (row) => `${row.id} ${row.path}`,
    empty: "No routes configured.",
  });
}

function listenerTable(nodes) {
  const name = (row) => (row.name === "decide" ? "grpc" : row.name);
  const certificate = (tls) => [
    tls.is_expired && [badge("expired"), " "],
    tls.refused && [badge("rejected", "Reload failed"), " "],
    tls.acme?.error && [badge("rejected", "ACME failed"), " ", tls.acme.error, " "],
    tls.not_after ? time(tls.not_after) : "No certificate yet",
  ];
  return table({
    title: "Listeners",
    columns: [
      nodes.length > 1 && { title: "Node", cell: (row) => row.node, sort: (row) => row.node },
      { title: "Listener", cell: name, sort: name },
      { title: "Address", kind: "text", cell: (row) => code(row.address) },
      {
        title: "Connections",
        kind: "number",
        cell: (row) => `${number(row.connections)} of ${number(row.connections_max)}`,
      },
      { title: "Certificate expires", cell: (row) => (row.tls ? certificate(row.tls) : NONE) },
    ],
    rows: nodes.flatMap((node) =>
      node.status.listeners.map((listener) => ({ ...listener, node: node.name })),
    ),
    key: (row) => `${row.node} ${row.name}`,
    empty: "",
  });
}
