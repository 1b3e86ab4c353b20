// A table with a heading and sortable columns. On a narrow screen each row becomes a card.

import { el } from "./dom.js";
import { NONE, number } from "./format.js";

/** @import { Child } from "./types.js" */

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => Child} cell
 * @property {(row: Row) => number | string} [sort] Makes the column sortable.
 * @property {"number" | "text" | "actions"} [kind] `text` may be long, and holds a client's words.
 */

/** @typedef {{column: string, direction: string}} Order */

/** Rows of a table. More would slow every update; filters find the others. */
const ROWS_MAX = 200;

/** The order that the user chose for each table, by its title. @type {Map<string, Order>} */
const orders = new Map();

/**
 * @template Row
 * @param {object} options
 * @param {string} options.title
 * @param {Child} [options.note]
 * @param {Child} [options.tools] Buttons beside the title.
 * @param {(Column<NoInfer<Row>> | false)[]} options.columns
 * @param {Row[]} options.rows
 * @param {(row: Row) => string | number} options.key
 * @param {Child} options.empty What stands there without rows.
 */
export function table({ title, note, tools, columns, rows, key, empty }) {
  const shown = columns.filter((column) => column !== false);
  /** @type {(row: Row) => (column: Column<Row>) => Child} */
  const cell = (row) => (column) => {
    const content = column.cell(row);
    return el(
      "td",
      {
        class: `${column.kind ?? ""} ${content === NONE ? "none" : ""}`,
        "data-label": column.title,
      },
      el("div", {}, content),
    );
  };
  const body = sorted(rows, shown, orders.get(title))
    .slice(0, ROWS_MAX)
    .map((row) => el("tr", { "data-key": key(row) }, shown.map(cell(row))));
  return el(
    "section",
    { class: "card", "data-key": title },
    cardHeading(title, tools),
    note && el("p", { class: "note" }, note),
    rows.length === 0
      ? el("p", { class: "empty" }, empty)
      : el(
          "table",
          {},
          el("caption", { class: "unseen" }, title),
          el(
            "thead",
            {},
            el(
              "tr",
              {},
              shown.map((column) => heading(title, column)),
            ),
          ),
          el("tbody", {}, body),
        ),
    rows.length > ROWS_MAX &&
      el("p", { class: "note" }, `Showing the first ${ROWS_MAX} of ${number(rows.length)} rows.`),
  );
}

/** The title of a card, and its buttons. @param {string} title @param {Child} [tools] */
export function cardHeading(title, tools) {
  return el(
    "div",
    { class: "heading" },
    el("h2", {}, title),
    el("div", { class: "buttons" }, tools),
  );
}

/** @template Row @param {string} title @param {Column<Row>} column */
function heading(title, column) {
  const order = orders.get(title);
  const direction = order?.column === column.title ? order.direction : undefined;
  const onclick = () => {
    const first = column.kind === "number" ? "descending" : "ascending";
    const reverse = { ascending: "descending", descending: "ascending" }[direction ?? ""];
    orders.set(title, { column: column.title, direction: reverse ?? first });
    document.dispatchEvent(new Event("redraw"));
  };
  const content = column.sort
    ? el("button", { type: "button", onclick }, column.title)
    : column.title;
  return el("th", { scope: "col", class: column.kind, "aria-sort": direction }, content);
}

/** @template Row @param {Row[]} rows @param {Column<Row>[]} columns @param {Order} [order] */
function sorted(rows, columns, order) {
  const by = columns.find((column) => column.title === order?.column)?.sort;
  if (!by) return rows;
  const sign = order?.direction === "ascending" ? 1 : -1;
  return rows.toSorted(
    (one, other) => sign * (by(one) < by(other) ? -1 : Number(by(one) > by(other))),
  );
}
