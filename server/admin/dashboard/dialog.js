// Asks before a change, and says how it went. The browser's own dialog keeps the focus inside,
// closes on Escape, and gives the focus back.

import { byId, el, patch } from "./dom.js";
import { capitalize } from "./format.js";
import { formValues } from "./widgets.js";

/** @import { Child, Values } from "./types.js" */
/** @typedef {string | {text: string, tone: string}} Outcome What to say about a change. */

const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));

/** Shows the result of a change above the page; without text, clears it. @param {string} [text] */
export function notify(text, tone = "good") {
  patch(byId("notice"), text && el("p", { class: `banner ${tone}` }, capitalize(text)));
}

/** A sentence about a change, with the API's warnings. @param {string} done @param {string[]} [warnings] @returns {Outcome} */
export function outcome(done, warnings = []) {
  const text = [done, ...warnings.map(capitalize)].join(". ").concat(".");
  return { text, tone: warnings.length > 0 ? "warn" : "good" };
}

/**
 * @param {object} options
 * @param {string} options.title
 * @param {Child} options.body Text and fields.
 * @param {string} options.verb The text of the button that confirms.
 * @param {(values: Values) => Promise<Outcome>} options.run Makes the change, and returns a sentence about it.
 * @param {() => void} [options.then] Runs after the dialog has closed on success.
 */
export function confirm({ title, body, verb, run, then }) {
  const error = el("div", { role: "alert" });
  let isRunning = false;
  /** @param {SubmitEvent} event */
  const onsubmit = async (event) => {
    event.preventDefault();
    if (isRunning) return;
    isRunning = true;
    try {
      const done = await run(formValues(event));
      dialog.close();
      if (typeof done === "string") notify(done);
      else notify(done.text, done.tone);
      // A warning must be seen, also after a change at the end of a long page.
      byId("notice").querySelector(".warn")?.scrollIntoView({ block: "nearest" });
      then?.();
    } catch (failure) {
      const { message } = /** @type {Error} */ (failure);
      patch(error, el("p", { class: "banner bad" }, capitalize(message)));
    }
    isRunning = false;
  };
  open(
    title,
    el(
      "form",
      { onsubmit },
      body,
      error,
      el(
        "div",
        { class: "buttons" },
        closeButton("Cancel"),
        el("button", { class: "primary" }, verb),
      ),
    ),
  );
}

/** Shows something once. It leaves the page with the dialog. @param {string} title @param {...Child} body */
export function inform(title, ...body) {
  open(title, body, el("div", { class: "buttons" }, closeButton("Close")));
}

/** @param {string} text */
function closeButton(text) {
  return el("button", { type: "button", onclick: () => dialog.close() }, text);
}

/** @param {string} title @param {...Child} content */
function open(title, ...content) {
  dialog.replaceChildren(el("div", {}, el("h2", { id: "dialog-title" }, title), content));
  dialog.showModal();
}

// The event comes later than the close, by when the next dialog may be open.
dialog.addEventListener("close", () => dialog.open || dialog.replaceChildren());
