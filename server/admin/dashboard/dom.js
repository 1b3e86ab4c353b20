// Builds and updates the page. Text only ever becomes text nodes: nothing here parses HTML, and the
// page's Content Security Policy would refuse it.

/** @import { Child } from "./types.js" */

const SVG = "http://www.w3.org/2000/svg";
const SVG_TAGS = new Set(["svg", "polyline", "polygon", "rect", "line", "text", "title"]);

/**
 * An element. `on…` attributes are handlers; `false` and `undefined` leave an attribute out.
 * @param {string} tag
 * @param {Record<string, unknown>} attributes
 * @param {...Child} children
 */
export function el(tag, attributes = {}, ...children) {
  const element = SVG_TAGS.has(tag)
    ? document.createElementNS(SVG, tag)
    : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) Object.assign(element, { [name]: value });
    else if (value !== false && value != null)
      element.setAttribute(name, value === true ? "" : String(value));
  }
  element.append(...nodes(children));
  return element;
}

/** @param {Child} child @returns {Node[]} */
function nodes(child) {
  if (Array.isArray(child)) return child.flatMap(nodes);
  if (child === false || child == null || child === "") return [];
  return [child instanceof Node ? child : document.createTextNode(String(child))];
}

/** An element of index.html. @param {string} id */
export function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/**
 * Makes the children of `target` look like these, and keeps the nodes that it can, so that focus,
 * selection and a screen reader's place survive an update. `data-key` identifies a node.
 * @param {Element} target
 * @param {...Child} children
 */
export function patch(target, ...children) {
  const focused = target.contains(document.activeElement) ? document.activeElement : null;
  morphChildren(target, nodes(children));
  if (focused instanceof HTMLElement && document.activeElement !== focused) {
    // A node that moves loses the focus. If it is gone, the keyboard goes on from the page's title.
    (focused.isConnected ? focused : byId("title")).focus({
      preventScroll: true,
    });
  }
}

/** @param {Node} target @param {Node[]} wanted */
function morphChildren(target, wanted) {
  /** @param {Node & {dataset?: DOMStringMap}} node */
  const identity = (node) => `${node.nodeName} ${node.dataset?.key ?? ""}`;
  const reusable = Map.groupBy(target.childNodes, identity);
  const kept = wanted.map((node) => morph(reusable.get(identity(node))?.shift(), node));
  for (const unused of [...reusable.values()].flat()) unused.remove();
  let place = target.firstChild;
  for (const node of kept) {
    if (node === place) place = node.nextSibling;
    else target.insertBefore(node, place);
  }
}

/** @param {Node | undefined} old @param {Node} wanted */
function morph(old, wanted) {
  if (!old) return wanted;
  if (!(old instanceof Element && wanted instanceof Element)) {
    if (old.nodeValue !== wanted.nodeValue) old.nodeValue = wanted.nodeValue;
    return old;
  }
  for (const name of old.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  if (old instanceof HTMLElement && wanted instanceof HTMLElement) old.onclick = wanted.onclick;
  morphChildren(old, [...wanted.childNodes]);
  return old;
}
