// Explain: what a request would get and why, without spending anything.

import { call } from "../api.js";
import { blocked } from "../block-dialog.js";
import { copyable } from "../copy.js";
import { el, patch } from "../dom.js";
import { NONE, duration, heldAndDebt, number, plural, shellWord } from "../format.js";
import { reasonLabel, stateLabel } from "../labels.js";
import { allowance, isCredits, resetsIn } from "../quota.js";
import { namedLimit } from "../resource.js";
import { table } from "../table.js";
import { badge, code, facts, field, form, limitLink } from "../widgets.js";

/** The parts of a caller's identity, with their flags. Those with `rows` have an item a line. */
const CALLER_FIELDS = [
  { name: "user", label: "User", flag: "--as-user" },
  { name: "client", label: "Client", flag: "--as-client" },
  { name: "tier", label: "Tier", flag: "--as-tier" },
  { name: "provider", label: "Provider", flag: "--as-provider" },
  { name: "roles", label: "Roles (one per line)", flag: "--as-role", rows: 2 },
  { name: "scopes", label: "Scopes (one per line)", flag: "--as-scope", rows: 2 },
  { name: "limits", label: "Rate overrides (limit=rate per line)", flag: "--as-limit", rows: 2 },
  { name: "labels", label: "Key's labels (name=value per line)", flag: "--as-label", rows: 2 },
];

/** @param {import("../types.js").Context} context @returns {import("../types.js").Page} */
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
          el("p", { class: "banner warn" }, `Cannot explain the request: ${error.message}`),
        );
        patch(details);
      },
    );
  const forms = [
    form(
      "HTTP request",
      "Explain request",
      run(explainRequest),
      el("h2", {}, "HTTP request"),
      field("URL", "url", {
        value: search.url,
        required: true,
        placeholder: "https://api.example.com/orders/7",
      }),
      field("Method", "method", { value: search.method ?? "GET", required: true }),
      field("Client IP", "client_ip", { value: search.client_ip }),
      field("Headers (name: value per line)", "headers", { rows: 3 }),
      field("JSON body", "body", { rows: 2 }),
      // Only a link from a recorded request has these.
      search.route && field("Route", "route", { value: search.route }),
      hasCaller && [
        el(
          "p",
          { class: "note" },
          "The request is evaluated as this identity, without a credential or JWT claims.",
        ),
        CALLER_FIELDS.map(({ name, label, rows }) =>
          field(label, name, { value: search[name], ...(rows && { rows }) }),
        ),
      ],
    ),
    form(
      "Rate-limit descriptor",
      "Explain descriptor",
      run(explainDescriptor),
      el("h2", {}, "Rate-limit descriptor"),
      field("Domain", "domain", { value: search.domain, required: true }),
      field("Entries (key=value per line)", "entries", {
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
      if (at < 1) throw new Error(`each line must have the form “name${separator}value”`);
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
  caller.labels &&= Object.fromEntries(pairs(caller.labels.join("\n"), "="));
  const flags = given.flatMap((one) => items(one).flatMap((item) => [one.flag, item]));
  return { caller: given.length > 0 ? caller : undefined, flags };
}

async function explainRequest(values) {
  const { url, method, client_ip, route, body, headers: text = "", ...others } = values;
  const { caller, flags } = callerOf(others);
  const headers = pairs(text, ":").map(([name, value]) => ({ name, value: value.trim() }));
  const result = await call("POST", "explain/request", {
    url,
    method,
    headers,
    body: body || undefined,
    client_ip: client_ip || null,
    route: route || null,
    caller,
  });
  const { identity, service, providers = [], limit_uses: uses = [] } = result;
  const { limits } = await call("GET", "limits");
  const counters = (result.counters ?? []).map((row) =>
    withWindow(row, namedLimit(limits, row.limit)),
  );
  const useOf = (row) => uses.findLast((use) => use.limit === row.limit) ?? { values: [] };
  const limitsWith = (has) => counters.flatMap((row) => (has(row) ? row.limit : [])).join("; ");
  const way = facts([
    ["Route", result.route ?? "No matching route"],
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
    ["Action", result.edge],
    [
      "Upstream",
      service &&
        `${service.service} ` +
          `(${service.servers_well} of ${plural(service.servers, "endpoint")} healthy)`,
    ],
    ["Subrequests to upstreams", result.legs?.map((leg) => leg.name).join(", ")],
    ["Transformations", result.changes?.join("; ")],
    ["Detail", result.detail],
    ["Block", result.block && code(`${blocked(result.block)}: ${result.block.reason}`)],
    ["Estimated, then settled", limitsWith((row) => useOf(row).held && !row.concurrent)],
    ["Only holds in the way", limitsWith((row) => row.over_by_holds)],
    ["Overdraft", limitsWith((row) => row.overdraft)],
    ["Queued for", result.delay_seconds && duration(result.delay_seconds)],
    [
      "Failed conditions",
      uses
        .filter((use) => use.when_failed)
        .map((use) => use.limit)
        .join("; "),
    ],
    [
      "Not counted by",
      uses
        .filter((use) => use.cost == null)
        .map((use) => `${use.limit} (${use.rejected ?? use.skipped})`)
        .join("; "),
    ],
  ]);
  const providerColumns = [
    { title: "Provider", cell: (row) => row.provider },
    { title: "Credential", cell: (row) => stateLabel(row.says) },
    { title: "Reason", kind: "text", cell: (row) => row.detail ?? reasonLabel(row.reason ?? NONE) },
  ];
  const limitColumns = [
    { title: "Limit", cell: (row) => row.limit },
    {
      title: "Counted by",
      kind: "text",
      cell: (row) =>
        code(
          useOf(row)
            .values.map(({ key, value }) => `${key}=${value}`)
            .join(" "),
        ),
    },
    { title: "Cost", kind: "number", cell: (row) => number(useOf(row).cost) },
    {
      title: "Decision",
      cell: (row) => badge(row.is_over ? (row.shadow ? "shadow" : "deny") : "allow"),
    },
    ...COUNTER_COLUMNS,
  ];
  return {
    isAllowed: result.allowed,
    sentence: result.allowed
      ? "The request would be allowed."
      : `The request would be denied with status ${result.status}: ` +
        `${reasonLabel(result.reason ?? result.result)}.`,
    command: [
      "--url",
      url,
      "--method",
      method,
      ...(client_ip ? ["--client-ip", client_ip] : []),
      ...(route ? ["--route", route] : []),
      ...(body ? ["--body", body] : []),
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
        empty: "No credentials were checked.",
      }),
      table({
        title: "Limits",
        columns: limitColumns,
        rows: counters,
        key: (row) => row.limit,
        empty: "The request would not count against any limit.",
      }),
    ],
  };
}

/** A key or a tier can change the length of a window, but not a calendar window or credits. */
const withWindow = (counter, limit) => ({ ...counter, window: limit?.window });

const COUNTER_COLUMNS = [
  { title: "Quota", kind: "number", cell: (row) => allowance(row.number, row) },
  {
    title: "Used",
    kind: "number",
    cell: (row) =>
      row.concurrent ? `${number(row.held ?? 0)} in flight` : number(row.hits) + heldAndDebt(row),
  },
  {
    title: "Remaining",
    kind: "number",
    cell: (row) => (row.unlimited ? NONE : number(row.remaining)),
  },
  {
    title: "Resets in",
    kind: "number",
    cell: (row) => resetsIn(row.reset_after_seconds, row),
  },
];

/** Why a descriptor is allowed, by its `outcome`. */
const OUTCOMES = {
  counted: "no enforced limit is exceeded",
  unlimited: "the matching rule is unlimited",
  replaced: "another limit replaces the matching limit",
  unmatched: "no rule matches",
};

async function explainDescriptor({ domain, entries: text }) {
  const entries = pairs(text, "=").map(([key, value]) => ({ key, value }));
  const result = await call("POST", "explain", { domain, descriptors: [{ entries }] });
  const [descriptor] = result.descriptors;
  const counters = descriptor.counters.map((row) => withWindow(row, row.limit));
  const isAllowed = result.overall === "OK";
  const reason = !result.domain_known
    ? `unknown domain “${domain}”`
    : (descriptor.unmatched ??
      (result.shadowed ? "the node is in shadow mode" : OUTCOMES[descriptor.outcome]));
  const ruleColumns = [
    { title: "Entry", kind: "text", cell: ({ entry }) => code(`${entry.key}=${entry.value}`) },
    { title: "Rule", kind: "text", cell: (step) => code(step.rule) },
    {
      title: "Matched by",
      cell: (step) => `${step.by}${step.shared ? " (shared counter)" : ""}`,
    },
  ];
  const limitColumns = [
    { title: "Limit", kind: "text", cell: (row) => limitLink(row.limit?.path) },
    ...COUNTER_COLUMNS,
  ];
  return {
    isAllowed,
    sentence: isAllowed
      ? `The request would be allowed: ${reason}.`
      : `The request would be denied: ${denial(counters, descriptor.reset_after_seconds)}.`,
    command: [
      "--domain",
      domain,
      ...entries.flatMap(({ key, value }) => ["--entry", `${key}=${value}`]),
    ],
    parts: [
      table({
        title: "Matching rules",
        columns: ruleColumns,
        rows: descriptor.way,
        key: (step) => step.rule,
        empty: "No rule matches.",
      }),
      table({
        title: "Limits",
        columns: limitColumns,
        rows: counters,
        key: (row) => row.key,
        empty: "The request would not count against any limit.",
      }),
    ],
  };
}

function denial(counters, resetSeconds) {
  if (counters.some((row) => row.concurrent)) return "no slot is free";
  if (counters.some((row) => isCredits(row) && row.remaining === 0)) return "no credits are left";
  return `rate limit exceeded. Resets in ${duration(resetSeconds)}`;
}

function commandCard(words) {
  const command = `tollgate explain ${words.map(shellWord).join(" ")}`;
  return el(
    "section",
    { class: "card", "data-key": command },
    el("h2", {}, "Equivalent command"),
    copyable(command),
  );
}
