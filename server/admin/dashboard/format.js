// Turns figures into text.

const INTEGER = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const FRACTION = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
/** @type {[string, number][]} */
const UNITS = [
  ["d", 86400],
  ["h", 3600],
  ["min", 60],
  ["s", 1],
];

/** Stands for a figure that does not exist. */
export const NONE = "–";

/** @param {number | null | undefined} value */
export function number(value) {
  return value == null ? NONE : (Math.abs(value) < 100 ? FRACTION : INTEGER).format(value);
}

/** @param {number} part @param {number} whole */
export function percent(part, whole) {
  return whole ? `${number((100 * part) / whole)}%` : NONE;
}

/** In the greatest unit that it has one of. @param {number | null | undefined} seconds */
export function duration(seconds) {
  if (seconds == null) return NONE;
  const unit = UNITS.find(([, length]) => seconds >= length);
  if (unit) return `${number(seconds / unit[1])} ${unit[0]}`;
  return seconds > 0 && seconds < 0.001
    ? `${number(seconds * 1e6)} µs`
    : `${number(seconds * 1000)} ms`;
}

/** @param {number | null | undefined} value */
export function milliseconds(value) {
  return duration(value == null ? null : value / 1000);
}

/** The local time of day, and the date unless it is today's. @param {string} timestamp */
export function clock(timestamp) {
  const date = new Date(timestamp);
  const time = date.toLocaleTimeString("en-GB");
  return date.toDateString() === new Date().toDateString()
    ? time
    : `${date.toLocaleDateString("sv")} ${time}`;
}

/** @param {string} timestamp */
export function relative(timestamp) {
  const seconds = Math.round((Date.now() - Date.parse(timestamp)) / 1000);
  const [name, length] = UNITS.find(([, length]) => Math.abs(seconds) >= length) ?? ["s", 1];
  const text = `${Math.floor(Math.abs(seconds) / length)} ${name}`;
  return seconds < 0 ? `in ${text}` : `${text} ago`;
}

/** @param {number} count @param {string} noun */
export function plural(count, noun) {
  return `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/** ` (100 held, 20 in debt)`, without the parts that are zero. @param {{held?: number, debt?: number}} counter */
export function heldAndDebt({ held, debt }) {
  const parts = [held && `${number(held)} held`, debt && `${number(debt)} in debt`].filter(Boolean);
  return parts.length > 0 ? ` (${parts.join(", ")})` : "";
}

/** @param {string} text */
export function capitalize(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** The lines of a text area that are not blank. @param {string} text */
export function lines(text) {
  return text
    .split("\n")
    .map((line) => line.trim())
    .filter(Boolean);
}

/** Each as `name=value`. @param {Record<string, string>} pairs */
export function pairLines(pairs) {
  return Object.entries(pairs).map((pair) => pair.join("="));
}

/** @param {number} count */
export function bytes(count) {
  return count < 2 ** 20 ? `${number(count / 2 ** 10)} KiB` : `${number(count / 2 ** 20)} MiB`;
}

/** `half_open` as `half open`. @param {string} code */
export function words(code) {
  return code.replaceAll("_", " ");
}

/** A limit's path for people: a named limit by its name, Envoy Gateway's by route and rule. @param {string} path */
export function limitName(path) {
  const named = /^tollgate\.limit_([^.[]+)/.exec(path);
  const route =
    /\b(http|grpc)route\/([^/]+\/[^/]+)\/rule\/(\d+)\/match\/-?\d+\/.*\.(rule-\d+)[^.]*$/.exec(
      path,
    );
  if (route)
    return `${route[1].toUpperCase()}Route ${route[2]} · rule ${route[3]} · limit ${route[4].slice(5)}`;
  return named?.[1] ?? path;
}

/** `tollgate limit=plan client=acme` as `plan client=acme`. @param {string} label */
export function shortLabel(label) {
  return label.replace(/^tollgate limit=/, "");
}

/** A counter's label without what its limit's name says already. @param {string} label */
export function counterName(label) {
  return shortLabel(label.replace(/^tollgate limit=\S+ (?=\S)/, ""));
}

/** Quotes a word for a POSIX shell. @param {string} word */
export function shellWord(word) {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
