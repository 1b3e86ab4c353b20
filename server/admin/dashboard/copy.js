// A text with a button that copies it.

import { el, patch } from "./dom.js";

/** @param {string} text */
export function copyable(text) {
  const status = el("span", { role: "status", class: "note" });
  // An update may keep the elements of an earlier call, so the handler starts from its button.
  /** @param {MouseEvent} event */
  const onclick = async (event) => {
    const button = /** @type {Element} */ (event.currentTarget);
    const [shown, result] = [button.previousElementSibling, button.nextElementSibling];
    if (!shown || !result) return;
    patch(result, (await copy(text, shown)) ? "Copied." : "Selected. Copy it with your keyboard.");
  };
  return el(
    "div",
    { class: "copyable" },
    el("pre", {}, text),
    el("button", { type: "button", onclick }, "Copy"),
    status,
  );
}

/** @param {string} text @param {Element} shown @returns {Promise<boolean>} Whether it worked. */
async function copy(text, shown) {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    // Pages without TLS have no `clipboard`, except on this machine.
    getSelection()?.selectAllChildren(shown);
    return document.execCommand("copy");
  }
}
