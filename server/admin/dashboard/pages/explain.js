// Explain: what a request would get and why, without spending anything.

import { call } from "../api.js";
import { el, patch } from "../dom.js";
import { NONE, duration, number, shellWord, words } from "../format.js";
import { table } from "../table.js";
import { badge, code, facts, field, form, limitLink } from "../widgets.js";

/** The parts of a caller's identity, with their flags. Those with `rows` have an item a line. */
const CALLER_FIELDS = [
  { name: "user", label: "User", flag: "--as-user" },
  { name: "client", label: "Client", flag: "--as-client" },
  { name: "tier", label: "Tier", flag: "--as-tier" },
  { name: "provider", label: "Provider", flag: "--as-provider" },
  { name: "roles", label: "Roles, one on each line", flag: "--as-role", rows: 2 },
  { name: "scopes", label: "Scopes, one on each line", flag: "--as-scope", rows: 2 },
  { name: "limits", label: "Own rates, a “limit=rate” on each line", flag: "--as-limit", rows: 2 },
];

/** @param {import("../app.js").Context} context @returns {import("../app.js").Page} */
export default function explain({ search }) {
  const summary = el("div", { role: "status" });
  const details = el("div", { class: "stack" });
  const hasCaller = CALLER_FIELDS.some(({ name }) => search[name]);
  // What is typed may hold credentials, so it never goes into the URL.
  const run = (explainer) => (values) =>
    explainer(values).then(
      ({ isAllowed, sentence, command, parts }) => {
        patch(summary, el("p", { class: `banner ${isAllowed ? "good" : "bad"}` }, sentence));
        patch(details, parts, commandCard(command));
        summary.scrollIntoView({ block: "nearest" });
      },
      (error) => {
        patch(
          summary,
          el("p", { class: "banner warn" }, `This cannot be explained: ${error.message}`),
        );
        patch(details);
      },
    );
  const forms = [
    form(
      "An HTTP request",
      "Explain the request",
      run(explainRequest),
      el("h2", {}, "An HTTP request"),
      field("URL", "url", {
        value: search.url,
        required: true,
        placeholder: "https://api.example.com/orders/7",
      }),
      field("Method", "method", { value: search.method ?? "GET", required: true }),
      field("Client address", "client_ip", { value: search.client_ip }),
      field("Headers, a “name: value” on each line", "headers", { rows: 3 }),
      // Only a link from a recorded request has these.
      search.route && field("Route", "route", { value: search.route }),
      hasCaller && [
        el("p", { class: "note" }, "This identity replaces credentials. Policies see no claims."),
        CALLER_FIELDS.map(({ name, label, rows }) =>
          field(label, name, { value: search[name], ...(rows && { rows }) }),
        ),
      ],
    ),
    form(
      "A rate-limit descriptor",
      "Explain the descriptor",
      run(explainDescriptor),
      el("h2", {}, "A rate-limit descriptor"),
      field("Domain", "domain", { value: search.domain, required: true }),
      field("Entries, a “key=value” on each line", "entries", {
        value: search.entries,
        rows: 3,
        required: true,
      }),
    ),
  ];
  if (search.domain && search.entries) run(explainDescriptor)(search);
  else if (search.url && hasCaller) run(explainRequest)(search);
  return {
    stream: { show: "nodes" },
    controls: el(
      "div",
      { class: "stack" },
      el("div", { class: "columns" }, forms),
      summary,
      details,
    ),
    draw: () => null,
  };
}

/** The name and the value on each line. */
function pairs(text, separator) {
  return text
    .split("\n")
    .filter((line) => line.trim())
    .map((line) => {
      const at = line.indexOf(separator);
      if (at < 1) throw new Error(`a line has no “${separator}” after its name`);
      return [line.slice(0, at).trim(), line.slice(at + 1)];
    });
}

const lines = (text) => text.split(/\r?\n/).filter(Boolean);

/** The identity in a form's values, as the API and the command line take it. */
function callerOf(values) {
  const given = CALLER_FIELDS.filter(({ name }) => values[name]);
  const items = ({ name, rows }) => (rows ? lines(values[name]) : [values[name]]);
  const caller = Object.fromEntries(
    given.map((one) => [one.name, one.rows ? items(one) : values[one.name]]),
  );
  caller.limits &&= Object.fromEntries(pairs(caller.limits.join("\n"), "="));
  const flags = given.flatMap((one) => items(one).flatMap((item) => [one.flag, item]));
  return { caller: given.length > 0 ? caller : undefined, flags };
}

async function explainRequest({ url, method, client_ip, route, headers: text = "", ...others }) {
  const { caller, flags } = callerOf(others);
  const headers = pairs(text, ":").map(([name, value]) => ({ name, value: value.trim() }));
  const result = await call("POST", "explain/request", {
    url,
    method,
    headers,
    client_ip: client_ip || null,
    route: route || null,
    caller,
  });
  const { identity, service, providers = [], counters = [] } = result;
  const way = facts([
    ["Route", result.route ?? "none"],
    [
      "Identity",
      identity &&
        (identity.anonymous
          ? "anonymous"
          : code([identity.user, identity.client].filter(Boolean).join(" · "))),
    ],
    ["Tier", identity?.tier],
    ["Roles", identity?.roles?.join(", ")],
    [
      "Shadow policy",
      result.shadow_denied != null && (result.shadow_denied ? "would deny" : "would allow"),
    ],
    ["The edge", result.edge],
    [
      "Service",
      service && `${service.service}, ${service.servers_well} of ${service.servers} servers well`,
    ],
    ["Legs", result.legs?.map((leg) => leg.name).join(", ")],
    ["Changes", result.changes?.join("; ")],
    ["Detail", result.detail],
  ]);
  const providerColumns = [
    { title: "Provider", cell: (row) => row.provider },
    { title: "Credential", cell: (row) => row.says },
    { title: "Reason", kind: "text", cell: (row) => row.detail ?? words(row.reason ?? NONE) },
  ];
  const limitColumns = [
    { title: "Limit", cell: (row) => row.limit },
    { title: "Verdict", cell: (row) => badge(row.is_over ? "deny" : "allow") },
    ...COUNTER_COLUMNS,
  ];
  return {
    isAllowed: result.allowed,
    sentence: result.allowed
      ? "It would be allowed."
      : `It would get ${result.status}, ${words(result.result)}: ${words(result.reason ?? "")}.`,
    command: [
      "--url",
      url,
      "--method",
      method,
      ...(client_ip ? ["--client-ip", client_ip] : []),
      ...(route ? ["--route", route] : []),
      ...flags,
      ...headers.flatMap(({ name, value }) => ["-H", `${name}: ${value}`]),
    ],
    parts: [
      el("section", { class: "card" }, el("h2", {}, "Route and identity"), way),
      table({
        title: "Credentials",
        columns: providerColumns,
        rows: providers,
        key: (row) => row.provider,
        empty: "No provider is asked.",
      }),
      table({
        title: "Limits",
        columns: limitColumns,
        rows: counters,
        key: (row) => row.limit,
        empty: "No limit would be charged.",
      }),
    ],
  };
}

const COUNTER_COLUMNS = [
  { title: "Allows", kind: "number", cell: (row) => number(row.number) },
  { title: "Spent", kind: "number", cell: (row) => number(row.hits) },
  { title: "Left", kind: "number", cell: (row) => number(row.remaining) },
  { title: "Resets in", kind: "number", cell: (row) => duration(row.reset_after_seconds) },
];

async function explainDescriptor({ domain, entries: text }) {
  const entries = pairs(text, "=").map(([key, value]) => ({ key, value }));
  const result = await call("POST", "explain", { domain, descriptors: [{ entries }] });
  const [descriptor] = result.descriptors;
  const isAllowed = result.overall === "OK";
  const reason = !result.domain_known
    ? "no rule is in this domain"
    : (descriptor.unmatched ??
      (result.shadowed ? "the node is in shadow mode" : descriptor.outcome));
  const ruleColumns = [
    { title: "Entry", kind: "text", cell: ({ entry }) => code(`${entry.key}=${entry.value}`) },
    { title: "Rule", kind: "text", cell: (step) => code(step.rule) },
    {
      title: "Matched by",
      cell: (step) => `${step.by}${step.shared ? ", one counter for all" : ""}`,
    },
  ];
  const limitColumns = [
    { title: "Limit", kind: "text", cell: (row) => limitLink(row.limit?.path) },
    ...COUNTER_COLUMNS,
  ];
  return {
    isAllowed,
    sentence: isAllowed
      ? `It would be allowed: ${reason}.`
      : `It would be denied for ${duration(descriptor.reset_after_seconds)}: it is over a limit.`,
    command: [
      "--domain",
      domain,
      ...entries.flatMap(({ key, value }) => ["--entry", `${key}=${value}`]),
    ],
    parts: [
      table({
        title: "Rules on its way",
        columns: ruleColumns,
        rows: descriptor.way,
        key: (step) => step.rule,
        empty: "No rule matches.",
      }),
      table({
        title: "Limits",
        columns: limitColumns,
        rows: descriptor.counters,
        key: (row) => row.key,
        empty: "No limit would be charged.",
      }),
    ],
  };
}

function commandCard(words) {
  const command = `tollgate explain ${words.map(shellWord).join(" ")}`;
  // Pages without TLS have no clipboard, except on this machine.
  const copy =
    navigator.clipboard &&
    el("button", { type: "button", onclick: () => navigator.clipboard.writeText(command) }, "Copy");
  return el(
    "section",
    { class: "card", "data-key": "command" },
    el("h2", {}, "The same on the command line"),
    el("pre", {}, command),
    copy,
  );
}
