// Upstreams: endpoints and circuit breakers over all edges, and the standalone edges.

import { NONE, number } from "../format.js";
import { table } from "../table.js";
import { badge, code, cutNote, time } from "../widgets.js";

/** @returns {import("../types.js").Page} */
export default function upstreams() {
  return {
    stream: { show: "upstreams" },
    draw: ({ endpoints = [], breakers = [], edges = [], cut }) => [
      endpointTable(endpoints),
      breakers.length > 0 && breakerTable(breakers),
      cutNote({ cut }, "upstreams", "Some rows are omitted. Failing ones are listed first."),
      edges.length > 0 && edgeTable(edges),
    ],
  };
}

/** A few names, and how many more there are. */
const seenOn = {
  title: "Reported by",
  kind: "text",
  cell: ({ on }) =>
    on.toSorted().slice(0, 5).join(", ") + (on.length > 5 ? ` and ${on.length - 5} more` : ""),
};
const state = { title: "State", cell: (row) => badge(row.state), sort: (row) => row.state };
const service = { title: "Upstream", cell: (row) => row.service, sort: (row) => row.service };
const failingFirst = (rows) =>
  rows.toSorted((one, other) => (one.state === "closed") - (other.state === "closed"));

function endpointTable(rows) {
  return table({
    title: "Endpoints",
    note: "An endpoint is ejected while its circuit is open or its health check fails.",
    columns: [
      service,
      { title: "Endpoint", kind: "text", cell: (row) => code(row.endpoint) },
      state,
      {
        title: "Active requests",
        kind: "number",
        cell: (row) => number(row.in_flight),
        sort: (row) => row.in_flight,
      },
      {
        title: "Circuit trips",
        kind: "number",
        cell: (row) => number(row.openings),
        sort: (row) => row.openings,
      },
      seenOn,
    ],
    rows: failingFirst(rows),
    key: (row) => `${row.service} ${row.endpoint} ${row.state}`,
    empty: "No edge reports any upstreams.",
  });
}

function breakerTable(rows) {
  const columns = [
    { title: "Route", cell: (row) => row.route, sort: (row) => row.route },
    service,
    state,
    seenOn,
  ];
  return table({
    title: "Route circuit breakers",
    columns,
    rows: failingFirst(rows),
    key: (row) => `${row.route} ${row.service} ${row.state}`,
    empty: "",
  });
}

function edgeTable(rows) {
  const columns = [
    { title: "Edge", kind: "text", cell: (row) => row.name || NONE },
    { title: "State", cell: (row) => badge(row.error ? "unreachable" : "connected") },
    { title: "Version", cell: (row) => row.version },
    { title: "Node", cell: (row) => row.node },
    { title: "Since", cell: (row) => time(row.closed_at ?? row.since) },
  ];
  return table({
    title: "Standalone edges",
    columns,
    rows,
    key: (row) => `${row.id} ${row.node}`,
    empty: "",
  });
}
