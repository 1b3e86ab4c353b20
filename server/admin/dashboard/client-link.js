// Finds the client that a counter or a decision belongs to, and links to its page.

import { el } from "./dom.js";
import { link } from "./widgets.js";

/** @import { Decision, Descriptor } from "./types.js" */

/** Limits count callers without a client under names with these prefixes. */
const STAND_IN = /^(ip|user|jwt|unusable):/;

/** @param {Descriptor & Pick<Decision, "caller">} row @returns {string | undefined} */
export function clientOf({ caller, domain, entries }) {
  const counted = domain === "tollgate" ? entries?.find(({ key }) => key === "client") : undefined;
  const name = caller?.client ?? counted?.value;
  return name && !STAND_IN.test(name) ? name : undefined;
}

/** @param {string} name */
export function clientLink(name) {
  return link("clients", { name }, el("bdi", {}, name));
}

/** A line with a link to the row's client, if it has one. @param {Descriptor} row */
export function clientLine(row) {
  const name = clientOf(row);
  return name && el("small", { class: "line" }, "Client ", clientLink(name));
}
