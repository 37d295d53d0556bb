// Applies descriptions of elements to the document, and changes only what differs, so that focus,
// selection and scroll positions survive live updates. No string is ever parsed as markup.

const SVG_TAGS = new Set(["svg", "path"]);
const NOT_ATTRIBUTES = new Set(["key", "value", "checked", "afterDraw", "afterRemove"]);

/** Control characters are invisible, and those of Unicode's bidirectional text reorder a line. */
// eslint-disable-next-line no-control-regex
const HIDDEN_CHARACTERS = /[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g;

/** @type {WeakMap<Node, { identity: string, properties: ElementViewProperties }>} */
const drawnNodes = new WeakMap();
/** @type {Map<HTMLElement, (element: HTMLElement) => void>} */
const removalCallbacks = new Map();
/** @type {(() => void)[]} */
let drawCallbacks = [];
let drawConsole = () => {};
let isRedrawQueued = false;

/**
 * Describes an element.
 * @param {string} selector The tag with its classes, as in `td.number`.
 * @param {ElementViewProperties} [properties]
 * @param {View[]} children
 * @returns {ElementView}
 */
export function h(selector, properties = {}, ...children) {
  const [tag, ...classes] = selector.split(".");
  const names = [...classes, properties.class].filter(Boolean).join(" ");
  return { tag, properties: { ...properties, class: names || false }, children };
}

/**
 * Keeps the content of `root` equal to the result of `view`.
 * @param {Element} root
 * @param {() => View} view
 */
export function mount(root, view) {
  drawConsole = () => {
    drawChildren(root, view());
    for (const [element, afterRemove] of removalCallbacks) {
      if (element.isConnected) continue;
      removalCallbacks.delete(element);
      afterRemove(element);
    }
    const callbacks = drawCallbacks;
    drawCallbacks = [];
    for (const callback of callbacks) callback();
  };
  redraw();
}

/** Draws again after the running code has returned. Event handlers need not call it. */
export function redraw() {
  if (isRedrawQueued) return;
  isRedrawQueued = true;
  queueMicrotask(() => {
    isRedrawQueued = false;
    drawConsole();
  });
}

/** @param {() => void} callback Called once, after the next drawing. */
export function afterNextDraw(callback) {
  drawCallbacks.push(callback);
  redraw();
}

/**
 * @param {Element} parent
 * @param {View} view
 */
function drawChildren(parent, view) {
  const unused = new Map([...parent.childNodes].map((it) => [drawnNodes.get(it)?.identity, it]));
  const nodes = identify(view, "").map(([identity, child]) => {
    const node = unused.get(identity) ?? createNode(child);
    unused.delete(identity);
    const before = drawnNodes.get(node)?.properties ?? {};
    if (typeof child !== "string") drawElement(/** @type {HTMLElement} */ (node), before, child);
    else if (node.nodeValue !== child) node.nodeValue = child;
    drawnNodes.set(node, {
      identity,
      properties: typeof child === "string" ? {} : child.properties,
    });
    return node;
  });
  const kept = new Set(nodes);
  for (const node of [...parent.childNodes]) if (!kept.has(node)) node.remove();
  let next = parent.firstChild;
  for (const node of nodes) {
    // A node that moves loses focus and selection, so its siblings move around it.
    if (node === next || (node.parentNode === parent && isInUse(node))) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/**
 * Lists the children with what identifies each: its key, or else its position.
 * @param {View} view
 * @param {string} position
 * @returns {[string, ElementView | string][]}
 */
function identify(view, position) {
  if (Array.isArray(view)) return view.flatMap((it, index) => identify(it, `${position}.${index}`));
  if (view === null || view === undefined || view === false || view === "") return [];
  if (typeof view !== "object") return [[position, withVisibleControls(String(view))]];
  const { key } = view.properties;
  return [[key === undefined ? view.tag + position : `${view.tag}=${key}`, view]];
}

/** @param {string} text */
function withVisibleControls(text) {
  return text.replace(
    HIDDEN_CHARACTERS,
    (it) => `\\u${it.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/**
 * @param {ElementView | string} view
 * @returns {ChildNode}
 */
function createNode(view) {
  if (typeof view === "string") return document.createTextNode(view);
  if (SVG_TAGS.has(view.tag))
    return document.createElementNS("http://www.w3.org/2000/svg", view.tag);
  return document.createElement(view.tag);
}

/**
 * @param {HTMLElement} element
 * @param {ElementViewProperties} before
 * @param {ElementView} view
 */
function drawElement(element, before, { properties, children }) {
  for (const name of Object.keys({ ...before, ...properties })) {
    if (before[name] !== properties[name] && !NOT_ATTRIBUTES.has(name)) {
      setProperty(element, name, properties[name]);
    }
  }
  const { afterDraw, afterRemove } = properties;
  if (!afterDraw || children.length > 0) drawChildren(element, children);
  // What the user has entered stays until the described value changes. Options come first.
  for (const name of ["value", "checked"]) {
    const value = properties[name];
    if (value !== before[name] && value !== undefined) Reflect.set(element, name, value);
  }
  if (afterDraw) drawCallbacks.push(() => afterDraw(element));
  if (afterRemove) removalCallbacks.set(element, afterRemove);
}

/**
 * @param {HTMLElement} element
 * @param {string} name
 * @param {unknown} value
 */
function setProperty(element, name, value) {
  if (name.startsWith("on")) {
    const handler = (/** @type {Event} */ event) => {
      if (typeof value === "function") value(event);
      redraw();
    };
    Reflect.set(element, name, handler);
  } else if (name === "width") {
    // The content security policy forbids the attribute `style`.
    element.style.width = String(value ?? "");
  } else if (value === false || value === null || value === undefined) {
    element.removeAttribute(name);
  } else {
    element.setAttribute(name, value === true ? "" : String(value));
  }
}

/** @param {Node} node */
function isInUse(node) {
  const selection = getSelection();
  const selected = selection && !selection.isCollapsed ? selection.anchorNode : null;
  return node.contains(document.activeElement) || node.contains(selected);
}
