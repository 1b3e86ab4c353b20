// Configuration: which one each node decides by, and why one was refused. The files themselves may
// hold secrets, so no API shows them.

import { el } from "../dom.js";
import { NONE, number } from "../format.js";
import { table } from "../table.js";
import { badge, code, cutNote, eventLog, time } from "../widgets.js";

/** The events that are about the configuration, the environment or certificates. */
const EVENTS =
  /config|reload|environment|xds|tls|variable|listener_open|file_not_read|limit_key|route_mismatch/;

/** @returns {import("../app.js").Page} */
export default function configuration() {
  const events = eventLog("Loads and warnings", "There are none.", (row) => EVENTS.test(row.event));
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
        cutNote(activity, "routes", "The configuration has more routes than these."),
        listenerTable(answered),
        events.draw(),
      ];
    },
  };
}

function refusal({ name, status: { config } }) {
  const then = config.loaded_at
    ? "It goes on with the one before."
    : "It decides nothing until this is right.";
  return el(
    "section",
    { class: "card", "data-key": `refused ${name}` },
    el("h2", {}, `Node ${name} `, badge("refused")),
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
      server.connected ? "connected" : `not connected: ${server.failure ?? "trying"}`,
    );
  return table({
    title: "Active configuration",
    note: "Nodes load an edited file by themselves. Files with the same names and content have the same hash.",
    columns: [
      { title: "Node", cell: (node) => node.name },
      ofConfig("Source", (config) => [code(config.source), connection(config.server)], "text"),
      ofConfig("Hash", (config) => code(config.hash.slice(0, 8))),
      ofConfig("Loaded", (config) => time(config.loaded_at)),
      ofConfig("Domains", (config) => number(config.domains), "number"),
      ofConfig("Limits", (config) => number(config.limits), "number"),
      ofConfig("Loads", (config) => number(config.loads_ok), "number"),
      ofConfig("Refused", (config) => number(config.loads_failed), "number"),
    ],
    rows: nodes,
    key: (node) => node.name,
    empty: "",
  });
}

function routeTable(rows) {
  const columns = [
    { title: "Route", cell: (row) => row.id, sort: (row) => row.id },
    { title: "Methods", cell: (row) => row.methods.join(", ") || "all" },
    { title: "Path", kind: "text", cell: (row) => code(row.path), sort: (row) => row.path },
    { title: "The edge", kind: "text", cell: (row) => row.action ?? "leaves it to another proxy" },
  ];
  return table({
    title: "Routes",
    columns,
    rows,
    key: (row) => `${row.id} ${row.path}`,
    empty: "No route is configured.",
  });
}

function listenerTable(nodes) {
  const certificate = (tls) => [
    tls.is_expired && [badge("expired"), " "],
    tls.refused && [badge("refused"), " "],
    time(tls.not_after),
  ];
  return table({
    title: "Listeners",
    columns: [
      nodes.length > 1 && { title: "Node", cell: (row) => row.node, sort: (row) => row.node },
      { title: "Listener", cell: (row) => row.name, sort: (row) => row.name },
      { title: "Address", kind: "text", cell: (row) => code(row.address) },
      {
        title: "Connections",
        kind: "number",
        cell: (row) => `${number(row.connections)} of ${number(row.connections_max)}`,
      },
      { title: "Certificate until", cell: (row) => (row.tls ? certificate(row.tls) : NONE) },
    ],
    rows: nodes.flatMap((node) =>
      node.status.listeners.map((listener) => ({ ...listener, node: node.name })),
    ),
    key: (row) => `${row.node} ${row.name}`,
    empty: "",
  });
}
