// Builds and updates the page. Text only ever becomes text nodes: nothing here parses HTML, and the
// page's Content Security Policy would refuse it.

/** @typedef {Node | string | number | false | null | undefined | Child[]} Child */

const SVG = "http://www.w3.org/2000/svg";
const SVG_TAGS = new Set(["svg", "polyline", "polygon", "rect"]);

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
    if (name.startsWith("on")) element[name] = value;
    else if (value !== false && value != null)
      element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...nodes(children));
  return element;
}

/** @param {Child[]} children */
function nodes(children) {
  return children
    .flat(Infinity)
    .filter((child) => child !== false && child != null && child !== "")
    .map((child) => (child instanceof Node ? child : document.createTextNode(child)));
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
  if (focused && document.activeElement !== focused) {
    // A node that moves loses the focus. If it is gone, the keyboard goes on from the page's title.
    (focused.isConnected ? focused : document.getElementById("title")).focus({
      preventScroll: true,
    });
  }
}

function morphChildren(target, wanted) {
  const identity = (node) => `${node.nodeName} ${node.dataset?.key ?? ""}`;
  const reusable = Map.groupBy(target.childNodes, identity);
  const kept = wanted.map((node) => morph(reusable.get(identity(node))?.shift(), node));
  for (const unused of [...reusable.values()].flat()) unused.remove();
  let place = target.firstChild;
  for (const node of kept) {
    if (node === place) place = place.nextSibling;
    else target.insertBefore(node, place);
  }
}

function morph(old, wanted) {
  if (!old) return wanted;
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== wanted.data) old.data = wanted.data;
    return old;
  }
  for (const name of old.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  old.onclick = wanted.onclick;
  morphChildren(old, [...wanted.childNodes]);
  return old;
}
