// Clients: who is limited now, and a search of all customers. With `name`, one client's page.

import { clientLink } from "../client-link.js";
import details from "../clients/details.js";
import { addClient } from "../clients/dialogs.js";
import { clientRows, findClients, findCounters, limitedCounters } from "../clients/search.js";
import { el } from "../dom.js";
import { NONE, pairLines } from "../format.js";
import { resetsIn, usedMeter } from "../quota.js";
import { configuredLimits, resource } from "../resource.js";
import { table } from "../table.js";
import {
  badge,
  button,
  code,
  date,
  field,
  form,
  limitLink,
  link,
  notStored,
  roleHint,
} from "../widgets.js";

/** @import { Child, Context, Page } from "../types.js" */
/** @import { Row } from "../clients/search.js" */

const STATUSES = [
  ["", "Any"],
  ["active", "Active"],
  ["suspended", "Suspended"],
];

const COUNTER_ROWS = 200;

/** A search of counters reads the whole counter store, so it is rarely repeated. */
const AGE_MAX_MS = 60_000;

/** Changes elsewhere show this soon. */
const RECORDS_AGE_MAX_MS = 10_000;

/** @param {Context} context @returns {Page} */
export default function clients(context) {
  const { search } = context;
  if (search.name) return details(context, search.name);
  const { contains, tier, status } = search;
  const found = resource(context, RECORDS_AGE_MAX_MS, () => findClients(search));
  const spent = resource(context, AGE_MAX_MS, () => findCounters({ over: true }));
  const counted = resource(context, AGE_MAX_MS, () =>
    findCounters({ contains: contains || "client=" }),
  );
  const limits = configuredLimits(context);
  const tierField = field("Tier", "tier", {
    options: [["", "Any"], ...(tier ? [[tier, tier]] : [])],
    value: tier,
  });
  return {
    stream: { show: "counters", rows: COUNTER_ROWS },
    controls: form(
      "Search clients",
      "Search",
      context.go,
      field("Name or label contains", "contains", {
        value: contains,
        type: "search",
        maxlength: 128,
      }),
      tierField,
      field("Status", "status", { options: STATUSES, value: status }),
    ),
    receive: () => [found, spent, counted, limits].forEach((one) => one.refresh()),
    draw({ counters: recent = [], cut }) {
      if (!found.value) return null;
      const { records, keys } = found.value;
      offerTiers(tierField, records.tiers);
      const limited = limitedCounters(recent, spent.value?.counters ?? [], limits.value ?? []);
      const rows = clientRows(search, found.value, [
        ...limited,
        ...(counted.value?.counters ?? []),
      ]);
      const isFiltered = Boolean(contains || tier || status);
      const names = new Set(rows.map((row) => row.name));
      const add = () => addClient(records.tiers, (name) => context.go({ name }, true));
      return [
        limitedTable(
          limited.filter((row) => !isFiltered || names.has(row.client)),
          isFiltered,
          Boolean(cut?.includes("counters") || spent.value?.next),
        ),
        clientTable(rows, new Set(limited.map((row) => row.client)), {
          tools: context.may("operator") && button("Add a client", "", add, "primary"),
          note: records.end_with_node && notStored("Client records"),
          empty: isFiltered ? "No matching clients." : "No clients yet.",
        }),
        (keys.next || counted.value?.next) &&
          el(
            "p",
            { class: "note" },
            "Some clients without a record are omitted. Search to find them.",
          ),
        records.next &&
          el(
            "p",
            { "data-key": "next" },
            link("clients", { ...search, after: records.next }, "Next page of clients"),
          ),
        roleHint(context, "operator", "manage clients"),
      ];
    },
  };
}

/** The tiers arrive after the form is shown. @param {Element} tierField @param {string[]} tiers */
function offerTiers(tierField, tiers) {
  const select = /** @type {HTMLSelectElement} */ (tierField.querySelector("select"));
  const offered = new Set([...select.options].map((option) => option.value));
  select.append(...tiers.filter((it) => !offered.has(it)).map((it) => new Option(it, it)));
}

/** @param {ReturnType<typeof limitedCounters>} rows @param {boolean} isFiltered @param {boolean} isCut */
function limitedTable(rows, isFiltered, isCut) {
  return table({
    title: "Limited now",
    note:
      "Clients that have used a quota up, or had a denial in the last 10 seconds." +
      (isCut ? " Some may be omitted." : ""),
    columns: [
      { title: "Client", kind: "text", cell: (row) => clientLink(row.client) },
      { title: "Limit", kind: "text", cell: (row) => limitLink(row.limit) },
      { title: "Used", cell: (row) => usedMeter(row, row.number, row.refill) },
      {
        title: "Resets in",
        kind: "number",
        cell: (row) => resetsIn(row.reset_after_seconds, row.refill),
      },
    ],
    rows: rows.toSorted((one, other) => one.client.localeCompare(other.client)),
    key: (row) => row.key,
    empty: isFiltered ? "No matching client is limited." : "No client is limited.",
  });
}

/**
 * @param {Row[]} rows
 * @param {Set<string>} limited
 * @param {{tools: Child, note: Child, empty: string}} texts
 */
function clientTable(rows, limited, texts) {
  /** @param {Row} row */
  const state = ({ name, record }) =>
    record?.status === "suspended" ? "suspended" : limited.has(name) ? "limited" : "active";
  /** @param {Row} row */
  const tier = ({ record, keyTiers }) => record?.tier ?? (keyTiers.join(", ") || NONE);
  /** @param {Row} row */
  const labels = ({ record }) => pairLines(record?.labels ?? {}).join(" ");
  return table({
    title: "All clients",
    ...texts,
    columns: [
      {
        title: "Client",
        kind: "text",
        cell: (row) => [
          clientLink(row.name),
          row.record?.warnings?.map((text) => el("small", { class: "line" }, `Warning: ${text}`)),
        ],
        sort: (row) => row.name,
      },
      { title: "Status", cell: (row) => badge(state(row)), sort: state },
      { title: "Tier", cell: tier, sort: tier },
      { title: "Labels", kind: "text", cell: (row) => (labels(row) ? code(labels(row)) : NONE) },
      {
        title: "Record created",
        cell: ({ record }) => (record ? date(record.created_at) : el("small", {}, "No record")),
        sort: ({ record }) => record?.created_at ?? "",
      },
    ],
    rows,
    key: (row) => row.name,
  });
}
