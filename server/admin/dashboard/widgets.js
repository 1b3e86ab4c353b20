// The small parts that pages share.

import { query } from "./api.js";
import { el } from "./dom.js";
import { NONE, clock, limitName, number, relative } from "./format.js";
import { eventText, stateLabel } from "./labels.js";
import { table } from "./table.js";

/** @import { Activity, Child, Context, LogEvent, Values } from "./types.js" */

/** @type {Record<string, string[]>} */
const TONES = {
  good: ["allow", "closed", "ready", "active", "promoted", "connected", "leader"],
  warn: [
    "shadow",
    "half_open",
    "paused",
    "suspended",
    "warn",
    "candidate",
    "draining",
    "leaving",
    "close",
    "starting",
  ],
  bad: [
    "deny",
    "error",
    "open",
    "down",
    "rolled_back",
    "revoked",
    "expired",
    "unreachable",
    "limited",
    "rejected",
  ],
};

/** A control's name becomes a property of its form, where `contains` would hide the method. */
const FIELD_PREFIX = "field-";

/** Events that a page keeps. */
const EVENTS_MAX = 100;

/** A state in words; its colour and its shape only repeat them. @param {string} state */
export function badge(state, text = stateLabel(state)) {
  const tone = Object.keys(TONES).find((tone) => TONES[tone].includes(state));
  return el("span", { class: `badge ${tone ?? ""}`, "data-state": state }, text);
}

/** A link to a page of the dashboard. @param {string} page @param {Record<string, unknown>} parameters @param {...Child} content */
export function link(page, parameters, ...content) {
  const search = query(parameters);
  return el("a", { href: `#/${page}${search && "?"}${search}` }, content);
}

/** @param {string | undefined} path */
export function limitLink(path) {
  return path ? link("limits", { limit: path }, limitName(path)) : NONE;
}

/** Text that a client chose, isolated so that it cannot reorder its neighbours. @param {string} text */
export function code(text) {
  return el("code", {}, el("bdi", {}, text));
}

/** @param {string | null | undefined} timestamp */
export function time(timestamp) {
  if (!timestamp) return NONE;
  return el(
    "time",
    { datetime: timestamp },
    clock(timestamp),
    " ",
    el("small", {}, relative(timestamp)),
  );
}

/** A day, for times whose hour matters little. @param {string} timestamp */
export function date(timestamp) {
  const title = `${clock(timestamp)}, ${relative(timestamp)}`;
  return el("time", { datetime: timestamp, title }, new Date(timestamp).toLocaleDateString("sv"));
}

/**
 * A button whose name for screen readers also says what it acts on.
 * @param {string} text
 * @param {string} target
 * @param {() => void} onclick
 * @param {string} [tone]
 */
export function button(text, target, onclick, tone) {
  const name = el("span", { class: "unseen" }, ` ${target}`);
  return el(
    "button",
    { type: "button", class: tone, "data-key": text, onclick },
    text,
    target && name,
  );
}

/** A figure and its name. @param {string} name @param {Child} value @param {Child} [detail] */
export function tile(name, value, detail) {
  return el(
    "div",
    { class: "card tile" },
    el("dt", {}, name),
    el("dd", {}, value, detail && el("small", {}, detail)),
  );
}

/** Names and values; a pair without a value is left out. @param {[string, Child][]} pairs */
export function facts(pairs) {
  const shown = pairs.filter(([, value]) => value != null && value !== "" && value !== false);
  return el(
    "dl",
    { class: "facts" },
    shown.map(([name, value]) => el("div", {}, el("dt", {}, name), el("dd", {}, value))),
  );
}

/** A bar beside its figures. @param {number} part @param {number} whole */
export function meter(
  part,
  whole,
  text = `${number(part)} of ${number(whole)}`,
  tone = part >= whole ? "bad" : "warn",
) {
  const width = `${whole ? Math.min(100, (100 * part) / whole) : 100}%`;
  const bar = [
    el("rect", { class: "track", width: "100%", height: "100%" }),
    el("rect", { class: tone, width, height: "100%" }),
  ];
  return el("span", { class: "meter" }, el("svg", { "aria-hidden": "true" }, bar), text);
}

/**
 * A control and its label. A `select` has `options`, a `textarea` has `rows`.
 * @param {string} label
 * @param {string} name
 * @param {{options?: string[][], value?: string | null, [attribute: string]: unknown}} [settings]
 */
export function field(label, name, { options, value = "", ...attributes } = {}) {
  const choices = options?.map(([choice, text]) => el("option", { value: choice }, text));
  const tag = options ? "select" : attributes.rows ? "textarea" : "input";
  const id = FIELD_PREFIX + name;
  const control = el(
    tag,
    { id, name: id, autocomplete: "off", spellcheck: "false", ...attributes },
    choices,
  );
  Object.assign(control, { value: value ?? "" });
  return el("div", { class: `field ${tag}` }, el("label", { for: id }, label), control);
}

/** The values of a submitted form's fields, by their names. @param {SubmitEvent} event @returns {Values} */
export function formValues(event) {
  const data = new FormData(/** @type {HTMLFormElement} */ (event.currentTarget));
  return Object.fromEntries(
    [...data].map(([name, value]) => [name.slice(FIELD_PREFIX.length), String(value)]),
  );
}

/**
 * A form that hands its values to `onSubmit`.
 * @param {string} name
 * @param {string} submitText
 * @param {(values: Values) => void} onSubmit
 * @param {...Child} fields
 */
export function form(name, submitText, onSubmit, ...fields) {
  /** @param {SubmitEvent} event */
  const onsubmit = (event) => {
    event.preventDefault();
    onSubmit(formValues(event));
  };
  return el(
    "form",
    { class: "card", "aria-label": name, onsubmit },
    fields,
    el("button", { class: "primary" }, submitText),
  );
}

/** Says that a list has more rows, if `activity.cut` names it. @param {Activity} activity @param {string} list @param {string} text */
export function cutNote(activity, list, text) {
  return (
    activity.cut?.includes(list) && el("p", { class: "note", "data-key": `cut ${list}` }, text)
  );
}

/** Whether a counter's client is limited, or would be without shadow mode. @param {import("./types.js").NearCounter} row */
export function isOver(row) {
  return row.remaining === 0 || row.denied_recently;
}

/** Says that the node keeps these only in memory. @param {string} things */
export function notStored(things) {
  return `${things} are lost on restart, because this node has no data directory.`;
}

/** Says how to get a role that the session lacks. @param {Context} context @param {string} role @param {string} actions */
export function roleHint(context, role, actions) {
  const command = code(`tollgate dashboard --role ${role}`);
  return (
    !context.may(role) &&
    el(
      "p",
      { class: "note" },
      `To ${actions}, sign in with a token that has the ${role} role, or run `,
      command,
      ".",
    )
  );
}

/**
 * Collects the events of a stream, and draws them.
 * @param {string} title
 * @param {string} empty
 * @param {(event: LogEvent) => boolean} isWanted
 */
export function eventLog(title, empty, isWanted = () => true) {
  /** @type {(LogEvent & {id: number})[]} */
  let rows = [];
  let [count, isCut] = [0, false];
  /** @type {import("./table.js").Column<LogEvent>[]} */
  const columns = [
    { title: "Time", cell: (row) => time(row.at) },
    { title: "Node", cell: (row) => row.node },
    { title: "Event", cell: (row) => [row.level !== "info" && [badge(row.level), " "], row.event] },
    { title: "Details", kind: "text", cell: (row) => code(eventText(row.text || NONE)) },
  ];
  return {
    /** @param {Activity} activity */
    add(activity) {
      const fresh = (activity.events ?? [])
        .filter(isWanted)
        .map((row) => ({ ...row, id: count++ }));
      isCut ||= activity.cut?.includes("events") || fresh.length + rows.length > EVENTS_MAX;
      rows = [...fresh, ...rows].slice(0, EVENTS_MAX);
    },
    draw() {
      const note = isCut && "Showing recent events only. See the node logs for older ones.";
      return table({ title, note, columns, rows, key: (row) => row.id, empty });
    },
  };
}
