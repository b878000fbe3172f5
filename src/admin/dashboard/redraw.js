// @ts-check
/** @import { Child } from './dom.js' */
import { element } from './dom.js'

/** Attributes that hold the user's state, not the node's data. */
const KEPT_ATTRIBUTES = ['open', 'aria-busy']

/**
 * Makes `place` show `children`, and keeps its existing elements where it can, so that polling does not disturb the focus, a click,
 * selected text or a scroll position.
 *
 * - `children` must be new elements. Their `onclick` handlers must not refer to them, because the old elements may stay instead.
 * - An element with `data-key` is reused only for the same key, and a link or button only for the same text.
 * - An element with `data-content` draws itself, and is left alone while that value is the same.
 *
 * @param {HTMLElement} place
 * @param {(Child | Child[])[]} children
 */
export function redraw(place, ...children) {
  const focused = document.activeElement
  updateChildren(place, element('div', {}, ...children))
  // An element that moves loses the focus.
  if (focused instanceof HTMLElement && focused !== document.activeElement)
    focused.focus({ preventScroll: true })
}

/** @param {Node} shown @param {Node} wanted */
function updateChildren(shown, wanted) {
  const unused = Map.groupBy(shown.childNodes, keyOf)
  const children = Array.from(wanted.childNodes).map(child => {
    const old = unused.get(keyOf(child))?.shift()
    if (old !== undefined) update(old, child)
    return old ?? child
  })
  for (const old of [...unused.values()].flat()) old.remove()
  let next = shown.firstChild
  for (const child of children) {
    if (child === next) next = child.nextSibling
    else shown.insertBefore(child, next)
  }
}

/** @param {Node} shown @param {Node} wanted */
function update(shown, wanted) {
  if (shown.nodeValue !== wanted.nodeValue) shown.nodeValue = wanted.nodeValue
  if (!(shown instanceof HTMLElement && wanted instanceof HTMLElement) || 'content' in shown.dataset) return
  for (const name of shown.getAttributeNames())
    if (!wanted.hasAttribute(name) && !KEPT_ATTRIBUTES.includes(name)) shown.removeAttribute(name)
  for (const { name, value } of wanted.attributes)
    if (shown.getAttribute(name) !== value) shown.setAttribute(name, value)
  shown.onclick = wanted.onclick
  updateChildren(shown, wanted)
}

/** @param {Node} node */
function keyOf(node) {
  if (!(node instanceof HTMLElement)) return node.nodeName
  const { key, content } = node.dataset
  return `${node.nodeName} ${key ?? content ?? (node.matches('a, button') ? node.textContent : '')}`
}
