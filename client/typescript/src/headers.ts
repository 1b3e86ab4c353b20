// Adds a decision's headers to those that a response already has.

/** These have an item for each policy, link, cookie or header, whoever has added it. */
const LISTS = new Set(["ratelimit", "ratelimit-policy", "link", "set-cookie", "vary"]);

export function isList(name: string): boolean {
  return LISTS.has(name.toLowerCase());
}

/** Whether a list has these items already, as when nested middleware shares one decision. */
export function hasItems(list: string | null | undefined, items: string): boolean {
  return `, ${list ?? ""},`.includes(`, ${items},`);
}

/** The headers of two decisions on one request. Only one cookie fits into a value. */
export function mergeHeaders(first: Record<string, string>, second: Record<string, string>) {
  const merged = { ...first, ...second };
  for (const [name, items] of Object.entries(first)) {
    const later = second[name];
    if (later === undefined || !isList(name) || name.toLowerCase() === "set-cookie") continue;
    if (!hasItems(later, items)) merged[name] = `${items}, ${later}`;
  }
  return merged;
}
