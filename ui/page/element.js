// Makes and updates elements. Text is always text: nothing here parses markup.
import { visible } from './words.js';

/** @typedef {Node | string | number | null | undefined | false | Child[]} Child */
/** Functions listen to events, as in onclick, and style is an object. @typedef {Record<string, any>} Attributes */

/** The events that show passes on to the elements that it keeps. */
const events = ['onclick', 'onchange', 'onsubmit'];

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag @param {Attributes} [attributes] @param {...Child} children
 * @returns {HTMLElementTagNameMap[K]}
 */
export function h(tag, attributes = {}, ...children) { return filled(document.createElement(tag), attributes, children); }

/** Like h, for drawings. @param {keyof SVGElementTagNameMap} tag @param {Attributes} attributes @param {...Child} children */
export function svg(tag, attributes, ...children) {
  return filled(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);
}

/** @template {HTMLElement | SVGElement} E @param {E} element @param {Attributes} attributes @param {Child} children */
function filled(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') Reflect.set(element, name, value);
    else if (name === 'style') Object.assign(element.style, value); // the security policy forbids the attribute
    else if (value === true) element.setAttribute(name, '');
    else if (value !== false && value !== undefined && value !== null) element.setAttribute(name, String(value));
  }
  add(element, children);
  return element;
}

/** @param {ParentNode} to @param {Child} child */
function add(to, child) {
  if (Array.isArray(child)) for (const c of child) add(to, c);
  else if (child instanceof Node) to.append(child);
  else if (child || child === 0) to.append(visible(String(child)));
}

/**
 * Makes the content of an element look like the given children. It changes the elements that are there, so that the
 * focus, a selection and a click in progress survive. An element with data-key only ever stands for that key. The
 * children themselves may be dropped: append elements that you want to refer to later.
 * @param {Element} parent @param {...Child} children
 */
export function show(parent, ...children) {
  const fresh = document.createDocumentFragment();
  add(fresh, children);
  patchChildren(parent, fresh);
}

/** @param {Node} node */
function keyOf(node) { return node.nodeName + ' ' + (node instanceof Element ? node.getAttribute('data-key') ?? node.id : ''); }

/** @param {Node} parent @param {Node} fresh */
function patchChildren(parent, fresh) {
  /** @type {Map<string, ChildNode[]>} */
  const old = new Map();
  for (const node of [...parent.childNodes].reverse()) {
    const same = old.get(keyOf(node));
    if (same) same.push(node); else old.set(keyOf(node), [node]);
  }
  const wanted = [...fresh.childNodes].map((node) => {
    const kept = old.get(keyOf(node))?.pop();
    if (kept) patch(kept, node);
    return kept ?? node;
  });
  for (const gone of [...old.values()].flat()) gone.remove();
  let at = parent.firstChild;
  for (const node of wanted) {
    if (node === at) at = node.nextSibling; else parent.insertBefore(node, at);
  }
}

/** @param {Node} node @param {Node} like */
function patch(node, like) {
  if (!(node instanceof Element)) {
    if (node.nodeValue !== like.nodeValue) node.nodeValue = like.nodeValue;
    return;
  }
  const to = /** @type {HTMLElement} */ (node), from = /** @type {HTMLElement} */ (like);
  for (const name of to.getAttributeNames()) if (!from.hasAttribute(name)) to.removeAttribute(name);
  for (const { name, value } of from.attributes) {
    if (to.getAttribute(name) === value) continue;
    if (name === 'style') to.style.cssText = value; else to.setAttribute(name, value);
  }
  for (const name of events) Reflect.set(to, name, Reflect.get(from, name));
  patchChildren(to, from);
}
