// Cluster: every node as it sees itself, the Raft groups, and what happened lately.

import { call } from "../api.js";
import { confirm } from "../dialog.js";
import { el } from "../dom.js";
import { NONE, bytes, duration, number, plural } from "../format.js";
import { table } from "../table.js";
import { badge, button, code, eventLog, meter, roleHint } from "../widgets.js";

/** The share of a counter store from which it warns. */
const FILL_WARNING = 0.85;

/** @param {import("../types.js").Context} context @returns {import("../types.js").Page} */
export default function cluster(context) {
  const events = eventLog("Events", "No events yet.");
  return {
    stream: { show: "status,events", rows: 30 },
    receive: events.add,
    draw({ nodes }) {
      const members = nodes.filter((node) => node.cluster);
      return [
        nodeTable(nodes, members.length > 0),
        members.length > 0
          ? [
              groupTable(members, context.may("admin")),
              roleHint(context, "admin", "transfer leadership"),
            ]
          : el(
              "p",
              { class: "card empty", "data-key": "alone" },
              "Single node. To run a cluster, set ",
              code("cluster.members"),
              ".",
            ),
        events.draw(),
      ];
    },
  };
}

function nodeTable(nodes, isCluster) {
  const members = nodes.find((node) => node.cluster)?.cluster.members ?? [];
  const zones = new Map(members.filter((one) => one.zone).map((one) => [one.name, one.zone]));
  const state = ({ name, error, status }) => {
    if (error) return "unreachable";
    if (members.some((one) => one.name === name && one.leaving)) return "leaving";
    return status.draining ? "draining" : status.ready ? "ready" : "starting";
  };
  const ofStatus = (title, cell, kind) => ({
    title,
    kind,
    cell: (node) => (node.status ? cell(node.status, node) : NONE),
  });
  const fill = ({ keys, keys_max }) =>
    meter(keys, keys_max, undefined, keys < FILL_WARNING * keys_max ? "all" : "warn");
  const durable = ({ durable, durable_max, durable_bytes }) => {
    if (!durable_max) return NONE;
    const text = `${number(durable)} of ${number(durable_max)}`;
    return [
      durable < FILL_WARNING * durable_max ? text : [text, " ", badge("warn")],
      durable > 0 && el("small", { class: "line" }, bytes(durable_bytes)),
    ];
  };
  return table({
    title: "Nodes",
    columns: [
      { title: "Node", cell: (node) => node.name },
      { title: "State", cell: (node) => badge(state(node)) },
      zones.size > 0 && { title: "Zone", cell: (node) => zones.get(node.name) ?? NONE },
      ofStatus("Version", (status) => status.version),
      ofStatus("Configuration", (status) => code(status.config.hash.slice(0, 8))),
      ofStatus("Counters", (status) => fill(status.ledger)),
      ofStatus("Durable counters", (status) => durable(status.ledger), "text"),
      ofStatus("Uptime", (status) => duration(Math.floor(status.uptime_seconds)), "number"),
      isCluster &&
        ofStatus("Feature level", (_, node) => number(node.cluster?.feature_level), "number"),
      ofStatus("Dropped samples", (_, node) => number(node.dropped), "number"),
    ],
    rows: nodes,
    key: (node) => node.name,
    empty: "",
  });
}

function groupTable(members, mayTransfer) {
  const member = (node) => ({
    title: `Node ${node.name}`,
    cell({ group }) {
      const own = node.cluster.groups.find((other) => other.group === group);
      if (!own || own.state === "remote") return NONE;
      const lag = Math.max(0, own.committed_index - own.applied_index);
      const canLead = mayTransfer && own.state === "follower";
      return [
        badge(own.state),
        el("small", { class: "line" }, `term ${number(own.term)} · lag ${number(lag)}`),
        canLead &&
          button("Make leader", `of group ${group}: ${node.name}`, () =>
            transfer(group, node.name),
          ),
      ];
    },
  });
  const { layout, groups } = members[0].cluster;
  const replicas = (row) => [
    row.replicas?.join(", "),
    row.moving_to && el("small", { class: "line" }, `moving to ${row.moving_to.join(", ")}`),
  ];
  return table({
    title: "Raft groups",
    note:
      "Group 0 stores membership, API keys and other records. The rest store counters." +
      (layout ? ` ${progress(layout)}` : ""),
    columns: [
      { title: "Group", cell: (row) => String(row.group) },
      { title: "Counters", cell: (row) => number(row.keys) },
      { title: "Failures tolerated", cell: (row) => number(row.failures_tolerated) },
      Boolean(layout) && { title: "Replicas", cell: replicas },
      ...members.map(member),
    ],
    rows: groups,
    key: (row) => row.group,
    empty: "The cluster has not formed yet.",
  });
}

function progress({ replicas, moving, moves_left }) {
  const moves = moving + moves_left;
  const state = moves > 0 ? `Rebalancing: ${plural(moves, "move")} left.` : "They are balanced.";
  return `Each has ${replicas} replicas. ${state}`;
}

function transfer(group, to) {
  confirm({
    title: `Make ${to} the leader of group ${group}?`,
    body: el(
      "p",
      {},
      "Requests to this group pause for a few milliseconds. " +
        "The cluster may transfer leadership again to balance load.",
    ),
    verb: "Make leader",
    run: () =>
      call("POST", "cluster", { transfer: { group, to } }).then(
        () => `Transferred leadership of group ${group} to ${to}.`,
      ),
  });
}
