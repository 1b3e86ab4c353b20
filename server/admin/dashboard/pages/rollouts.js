// Rollouts: the progress of each canary, and its controls.

import { call } from "../api.js";
import { confirm } from "../dialog.js";
import { el } from "../dom.js";
import { duration, milliseconds, number, percent, plural } from "../format.js";
import { badge, button, facts, field, meter, roleHint, time } from "../widgets.js";

/** Each change of a rollout: its button, the phases that have it, and what it does. */
const CHANGES = [
  {
    change: "start",
    verb: "Start",
    phases: ["idle", "rolled_back"],
    effect: "The canary starts receiving traffic at the weight of the first step.",
  },
  {
    change: "pause",
    verb: "Pause",
    phases: ["progressing"],
    effect: "The canary keeps its current weight, regardless of errors and latency.",
  },
  {
    change: "resume",
    verb: "Resume",
    phases: ["paused"],
    effect: "The rollout advances or rolls back automatically, based on errors and latency.",
  },
  {
    change: "promote",
    verb: "Promote",
    phases: ["progressing", "paused"],
    effect: "The canary advances to the next step, regardless of errors and latency.",
  },
  {
    change: "abort",
    verb: "Abort",
    phases: ["progressing", "paused", "promoted"],
    effect: "All traffic returns to the stable version, on every edge.",
    tone: "danger",
  },
];

/** @param {import("../types.js").Context} context @returns {import("../types.js").Page} */
export default function rollouts(context) {
  return {
    stream: { show: "rollouts" },
    draw: ({ rollouts: rows = [] }) => [
      rows.map((row) => rollout(row, context.may("operator"))),
      rows.length > 0
        ? roleHint(context, "operator", "control a rollout")
        : el("p", { class: "card empty", "data-key": "none" }, "No rollouts configured."),
    ],
  };
}

function rollout(row, mayChange) {
  const changes = CHANGES.filter(({ phases }) => mayChange && phases.includes(row.phase));
  const next =
    row.phase === "progressing" &&
    new Date(Date.parse(row.changed_at) + 1000 * row.interval_seconds).toISOString();
  const version = (service, { requests, errors, p50_ms, p99_ms }) =>
    `${service}: ${plural(requests, "request")}` +
    (requests
      ? `, ${percent(errors, requests)} errors, ` +
        `p50 ${milliseconds(p50_ms)}, p99 ${milliseconds(p99_ms)}`
      : "");
  return el(
    "section",
    { class: "card", "data-key": `rollout ${row.name}` },
    el("h2", {}, `Rollout ${row.name} `, badge(row.phase)),
    facts([
      ["Canary weight", meter(row.weight_percent, 100, `${number(row.weight_percent)}%`, "all")],
      ["Steps", `${row.steps.map(number).join("%, ")}%${row.dry_run ? " (dry run)" : ""}`],
      ["Interval", duration(row.interval_seconds)],
      ["Next evaluation", next && time(next)],
      ["Time on hold so far", row.held_seconds && duration(row.held_seconds)],
      ["Step deadline", row.deadline_seconds && duration(row.deadline_seconds)],
      ["Reason", row.reason],
    ]),
    facts([
      ["Stable (current interval)", version(row.from, row.stable)],
      ["Canary (current interval)", version(row.to, row.canary)],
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
    title: `${verb} rollout ${name}?`,
    body: [
      el("p", {}, effect),
      field("Reason for the audit log (optional)", "reason", { maxlength: 200 }),
    ],
    verb,
    async run({ reason }) {
      const { rollout } = await call("POST", `rollouts/${encodeURIComponent(name)}`, {
        change,
        reason,
      });
      return `Rollout ${name} ${rollout.reason}. Canary weight: ${rollout.weight_percent}%.`;
    },
  });
}
