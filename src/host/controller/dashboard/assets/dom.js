// Describes elements, and updates the document in place to match a description.
//
// Strings become text nodes and are never parsed as markup. Unchanged nodes are left alone, which
// preserves focus, selection and scroll position.

/** @typedef {Record<string, string | number | boolean | null | undefined>} Attributes */
/** @typedef {{tag: string, attributes: Attributes, children: Child[]}} View */
/** @typedef {View | string} Child */
/** @typedef {Child | number | false | null | undefined} Optional */
/** @typedef {Optional | (Optional | Optional[])[]} Content */

const SVG = "http://www.w3.org/2000/svg";
const SVG_TAGS = ["svg", "path"];

/** The attributes that each element was last given. @type {WeakMap<Node, Attributes>} */
const rendered = new WeakMap();

/**
 * Describes an element. The attribute `key` identifies it among its siblings across updates.
 * @param {string} tag
 * @param {Attributes} [attributes]
 * @param {...Content} content
 * @returns {View}
 */
export function h(tag, attributes = {}, ...content) {
  return { tag, attributes, children: flatten(content) };
}

/**
 * Makes the children of `parent` match `content`.
 * @param {Element} parent
 * @param {...Content} content
 */
export function render(parent, ...content) {
  const focused = document.activeElement;
  patchChildren(parent, flatten(content));
  // An element loses the focus when it is moved.
  if (focused instanceof HTMLElement && focused.isConnected && focused !== document.activeElement) {
    focused.focus({ preventScroll: true });
  }
}

/**
 * Returns an element of index.html.
 * @param {string} id
 */
export function byId(id) {
  const element = document.getElementById(id);
  if (!element) throw new Error(`the page has no element #${id}`);
  return element;
}

/**
 * @param {Content[]} content
 * @returns {Child[]}
 */
function flatten(content) {
  return content.flat(2).flatMap((child) => {
    if (typeof child === "number") return [String(child)];
    return child ? [child] : [];
  });
}

/**
 * @param {string} tag
 * @param {Attributes} [attributes]
 */
function identity(tag, attributes) {
  return `${tag} ${attributes?.key ?? ""}`;
}

/**
 * Pairs each child with the first unused node of the same tag and key, and removes the other nodes.
 * @param {Element} parent
 * @param {Child[]} children
 */
function reusableNodes(parent, children) {
  /** @type {Map<string, ChildNode[]>} */
  const unused = new Map();
  for (let node = parent.lastChild; node; node = node.previousSibling) {
    const id = identity(node.nodeName.toLowerCase(), rendered.get(node));
    if (!unused.get(id)?.push(node)) unused.set(id, [node]);
  }
  const nodes = children.map((child) => {
    const id =
      typeof child === "string" ? identity("#text") : identity(child.tag, child.attributes);
    return unused.get(id)?.pop();
  });
  for (const node of [...unused.values()].flat()) node.remove();
  return nodes;
}

/**
 * @param {Element} parent
 * @param {Child[]} children
 */
function patchChildren(parent, children) {
  const nodes = reusableNodes(parent, children);
  let next = parent.firstChild;
  children.forEach((child, index) => {
    const node = patch(nodes[index], child);
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
  });
}

/**
 * @param {ChildNode | undefined} node
 * @param {Child} child
 * @returns {ChildNode}
 */
function patch(node, child) {
  if (typeof child === "string") {
    if (!(node instanceof Text)) return document.createTextNode(child);
    // Appending preserves a selection within the text.
    if (!child.startsWith(node.data)) node.data = child;
    else if (child.length > node.length) node.appendData(child.slice(node.length));
    return node;
  }
  const isElement = node instanceof HTMLElement || node instanceof SVGElement;
  const element = isElement ? node : create(child.tag);
  if (element.firstChild || child.children.length > 0) patchChildren(element, child.children);
  const before = rendered.get(element) ?? {};
  for (const name of Object.keys({ ...before, ...child.attributes })) {
    const value = child.attributes[name];
    // The user can change a field's value between updates.
    const isStale = value !== before[name] || name === "value";
    if (name !== "key" && isStale) setAttribute(element, name, value);
  }
  rendered.set(element, child.attributes);
  return element;
}

/** @param {string} tag */
function create(tag) {
  return SVG_TAGS.includes(tag) ? document.createElementNS(SVG, tag) : document.createElement(tag);
}

/**
 * @param {HTMLElement | SVGElement} element
 * @param {string} name
 * @param {Attributes[string]} value
 */
function setAttribute(element, name, value) {
  if (name === "style") {
    // The Content-Security-Policy forbids the attribute, but not the property.
    element.style.cssText = String(value ?? "");
  } else if (name === "value" && "value" in element) {
    if (element.value !== value) element.value = value ?? "";
  } else if (value === false || value === null || value === undefined) {
    element.removeAttribute(name);
  } else {
    element.setAttribute(name, value === true ? "" : String(value));
  }
}
