// patch.js - changes the page in place, so that a refresh disturbs no click, focus or selection.

/** @type {(node: Node) => string} old and new nodes with the same key stand for the same thing */
const keyOf = node => node instanceof Element ? [node.nodeName, node.id, node.getAttribute("data-key")].join(" ") : node.nodeName;

/**
 * Replaces only the words that differ, so a selection of the others stays.
 * @type {(old: Text, text: string) => void}
 */
function patchText(old, text) {
  if (old.data === text) return;
  const before = old.data.split(" "), after = text.split(" ");
  if (before.length !== after.length) {
    old.data = text;
    return;
  }
  let at = 0;
  after.forEach((word, index) => {
    if (word !== before[index]) old.replaceData(at, before[index].length, word);
    at += word.length + 1;
  });
}

/** @type {(old: Node, wanted: Node) => Node} */
function patchNode(old, wanted) {
  if (old instanceof Element && wanted instanceof Element) {
    for (const name of old.getAttributeNames()) if (!wanted.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of wanted.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    patch(old, ...wanted.childNodes);
  } else if (old instanceof Text) {
    patchText(old, wanted.textContent || "");
  }
  return old;
}

/** @type {(node: Node) => boolean} */
const isInUse = node => node.contains(document.activeElement) || node.contains(getSelection()?.anchorNode || null);

/**
 * As parent.replaceChildren(), but it keeps the nodes that are there already.
 * @type {(parent: Element, ...wanted: Content[]) => void}
 */
function patch(parent, ...wanted) {
  const old = Map.groupBy(parent.childNodes, keyOf);
  const nodes = wanted.map(one => {
    const node = typeof one === "string" ? new Text(one) : one, kept = old.get(keyOf(node))?.shift();
    return kept ? patchNode(kept, node) : node;
  });
  for (const rest of old.values()) for (const node of rest) node.remove();
  nodes.forEach((node, at) => {
    if (parent.childNodes[at] === node) return;
    // A node that moves loses focus and selection, so the others move around the one in use.
    if (node.parentNode === parent && isInUse(node)) while (parent.childNodes[at] !== node) parent.childNodes[at].remove();
    else parent.insertBefore(node, parent.childNodes[at] || null);
  });
}

const PRESS_MS = 2000;
let pressedUntil = 0;
addEventListener("pointerdown", () => pressedUntil = performance.now() + PRESS_MS);
for (const type of ["pointerup", "pointercancel"]) addEventListener(type, () => pressedUntil = 0);

/** A link that moved away under a pressed button would lose its click. */
async function untilReleased() {
  while (performance.now() < pressedUntil) await new Promise(resolve => setTimeout(resolve, 50));
}
