// Edge: rollouts, upstream servers and circuit breakers, over all edges.

import { call } from "../api.js";
import { confirm } from "../dialog.js";
import { el } from "../dom.js";
import { NONE, duration, milliseconds, number, percent } from "../format.js";
import { table } from "../table.js";
import { badge, button, code, cutNote, facts, field, meter, roleHint, time } from "../widgets.js";

/** Each change of a rollout: its button, the phases that have it, and what it does. */
const CHANGES = [
  {
    change: "start",
    verb: "Start",
    phases: ["idle", "rolled_back"],
    effect: "The new version gets the first step's share of requests.",
  },
  {
    change: "pause",
    verb: "Pause",
    phases: ["progressing"],
    effect: "The new version keeps its share, whatever its figures.",
  },
  {
    change: "resume",
    verb: "Resume",
    phases: ["paused"],
    effect: "The rollout goes on by its figures.",
  },
  {
    change: "promote",
    verb: "Promote",
    phases: ["progressing", "paused"],
    effect: "The new version gets the next step's share, whatever its figures.",
  },
  {
    change: "abort",
    verb: "Abort",
    phases: ["progressing", "paused", "promoted"],
    effect: "The new version gets no more requests, on any edge.",
    tone: "danger",
  },
];

/** @param {import("../app.js").Context} context @returns {import("../app.js").Page} */
export default function edge(context) {
  return {
    stream: { show: "upstreams,rollouts" },
    draw: ({ rollouts = [], endpoints = [], breakers = [], edges = [], cut }) => [
      rollouts.map((row) => rollout(row, context.may("operator"))),
      rollouts.length > 0
        ? roleHint(context, "operator", "steer a rollout")
        : el("p", { class: "card empty", "data-key": "none" }, "No rollout is configured."),
      endpointTable(endpoints),
      breakers.length > 0 && breakerTable(breakers),
      cutNote({ cut }, "upstreams", "Some servers or breakers are omitted. Failing ones are kept."),
      edges.length > 0 && edgeTable(edges),
    ],
  };
}

function rollout(row, mayChange) {
  const changes = CHANGES.filter(({ phases }) => mayChange && phases.includes(row.phase));
  const next =
    row.phase === "progressing" &&
    new Date(Date.parse(row.changed_at) + 1000 * row.interval_seconds).toISOString();
  const version = (service, { requests, errors, p50_ms, p99_ms }) =>
    `${service}: ${number(requests)} requests${requests ? `, ${percent(errors, requests)} errors, p50 ${milliseconds(p50_ms)}, p99 ${milliseconds(p99_ms)}` : ""}`;
  return el(
    "section",
    { class: "card", "data-key": `rollout ${row.name}` },
    el("h2", {}, `Rollout ${row.name} `, badge(row.phase)),
    facts([
      [
        "New version's share",
        meter(row.weight_percent, 100, `${number(row.weight_percent)} %`, "all"),
      ],
      [
        "Steps",
        `${row.steps.map(number).join(", ")} %, ${duration(row.interval_seconds)} each${row.dry_run ? " (dry run)" : ""}`,
      ],
      ["Next verdict", next && time(next)],
      ["Held for", row.held_seconds && duration(row.held_seconds)],
      ["Deadline of a step", row.deadline_seconds && duration(row.deadline_seconds)],
      ["Reason", row.reason],
    ]),
    facts([
      ["Stable, in this interval", version(row.from, row.stable)],
      ["Canary, in this interval", version(row.to, row.canary)],
    ]),
    changes.length > 0 &&
      el(
        "div",
        { class: "buttons" },
        changes.map((change) =>
          button(change.verb, `rollout ${row.name}`, () => ask(row.name, change), change.tone),
        ),
      ),
  );
}

function ask(name, { change, verb, effect }) {
  confirm({
    title: `${verb} the rollout ${name}?`,
    body: [
      el("p", {}, effect),
      field("Reason, for the audit log (optional)", "reason", { maxlength: 200 }),
    ],
    verb,
    async run({ reason }) {
      const { rollout } = await call("POST", `rollouts/${encodeURIComponent(name)}`, {
        change,
        reason,
      });
      return `${name}: ${rollout.reason}. The new version gets ${number(rollout.weight_percent)} %.`;
    },
  });
}

/** A few names, and how many more there are. */
const seenOn = {
  title: "Seen on",
  kind: "text",
  cell: ({ on }) =>
    on.toSorted().slice(0, 5).join(", ") + (on.length > 5 ? ` and ${on.length - 5} more` : ""),
};
const state = { title: "Breaker", cell: (row) => badge(row.state), sort: (row) => row.state };
const service = { title: "Service", cell: (row) => row.service, sort: (row) => row.service };
const failingFirst = (rows) =>
  rows.toSorted((one, other) => (one.state === "closed") - (other.state === "closed"));

function endpointTable(rows) {
  return table({
    title: "Upstream servers",
    note: "A server whose breaker is closed gets requests; “down” is the verdict of health checks.",
    columns: [
      service,
      { title: "Server", kind: "text", cell: (row) => code(row.endpoint) },
      state,
      {
        title: "In flight",
        kind: "number",
        cell: (row) => number(row.in_flight),
        sort: (row) => row.in_flight,
      },
      {
        title: "Times opened",
        kind: "number",
        cell: (row) => number(row.openings),
        sort: (row) => row.openings,
      },
      seenOn,
    ],
    rows: failingFirst(rows),
    key: (row) => `${row.service} ${row.endpoint} ${row.state}`,
    empty: "No edge has an upstream.",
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
    title: "Breakers of routes",
    columns,
    rows: failingFirst(rows),
    key: (row) => `${row.route} ${row.service} ${row.state}`,
    empty: "",
  });
}

function edgeTable(rows) {
  const columns = [
    { title: "Edge", kind: "text", cell: (row) => row.name || NONE },
    { title: "State", cell: (row) => badge(row.error ? "no answer" : "attached") },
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
