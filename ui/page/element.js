// Creates and updates elements. Text is always text: nothing here parses markup.
import { escapeControl } from './format.js';

/** @typedef {Node | string | number | null | undefined | false | Child[]} Child */
/** Functions listen to events, as in onclick, and style is an object. @typedef {Record<string, any>} Attributes */

/** The event handlers that show copies to the elements that it reuses. */
const events = ['onclick', 'onchange', 'onsubmit'];

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag @param {Attributes} [attributes] @param {...Child} children
 * @returns {HTMLElementTagNameMap[K]}
 */
export function h(tag, attributes = {}, ...children) { return populate(document.createElement(tag), attributes, children); }

/** Like h, for drawings. @param {keyof SVGElementTagNameMap} tag @param {Attributes} attributes @param {...Child} children */
export function svg(tag, attributes, ...children) {
  return populate(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);
}

/** @template {HTMLElement | SVGElement} E @param {E} element @param {Attributes} attributes @param {Child} children */
function populate(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') Reflect.set(element, name, value);
    else if (name === 'style') Object.assign(element.style, value); // the security policy forbids the attribute
    else if (value === true) element.setAttribute(name, '');
    else if (value !== false && value !== undefined && value !== null) element.setAttribute(name, String(value));
  }
  add(element, children);
  return element;
}

/** @param {ParentNode} target @param {Child} child */
function add(target, child) {
  if (Array.isArray(child)) for (const c of child) add(target, c);
  else if (child instanceof Node) target.append(child);
  else if (child || child === 0) target.append(escapeControl(String(child)));
}

/**
 * Patches the content of an element to match the given children. It updates the existing elements, so that the
 * focus, a selection and a click in progress survive. An element with data-key is reused only for that key. The
 * children themselves may be dropped: append elements that you want to refer to later.
 * @param {Element} parent @param {...Child} children
 */
export function show(parent, ...children) {
  const fresh = document.createDocumentFragment();
  add(fresh, children);
  patchChildren(parent, fresh);
}

/** @param {Node} node */
function nodeKey(node) { return node.nodeName + ' ' + (node instanceof Element ? node.getAttribute('data-key') ?? node.id : ''); }

/** @param {Node} parent @param {Node} fresh */
function patchChildren(parent, fresh) {
  /** @type {Map<string, ChildNode[]>} */
  const old = new Map();
  for (const node of [...parent.childNodes].reverse()) {
    const same = old.get(nodeKey(node));
    if (same) same.push(node); else old.set(nodeKey(node), [node]);
  }
  const wanted = [...fresh.childNodes].map((node) => {
    const existing = old.get(nodeKey(node))?.pop();
    if (existing) patch(existing, node);
    return existing ?? node;
  });
  for (const stale of [...old.values()].flat()) stale.remove();
  let cursor = parent.firstChild;
  for (const node of wanted) {
    if (node === cursor) cursor = node.nextSibling; else parent.insertBefore(node, cursor);
  }
}

/** @param {Node} node @param {Node} source */
function patch(node, source) {
  if (!(node instanceof Element)) {
    if (node.nodeValue !== source.nodeValue) node.nodeValue = source.nodeValue;
    return;
  }
  const target = /** @type {HTMLElement} */ (node), from = /** @type {HTMLElement} */ (source);
  for (const name of target.getAttributeNames()) if (!from.hasAttribute(name)) target.removeAttribute(name);
  for (const { name, value } of from.attributes) {
    if (target.getAttribute(name) === value) continue;
    if (name === 'style') target.style.cssText = value; else target.setAttribute(name, value);
  }
  for (const name of events) Reflect.set(target, name, Reflect.get(from, name));
  patchChildren(target, from);
}
