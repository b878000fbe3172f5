// @ts-check
/** @import { Child } from './dom.js' */
import { element } from './dom.js'

/**
 * Replaces the contents of `place` only if they differ, so that polling keeps the focus, selected text and scroll position. Listeners are
 * not compared, so they must depend only on what is shown.
 *
 * @param {HTMLElement} place
 * @param {(Child | Child[])[]} children
 */
export function redraw(place, ...children) {
  const contents = element('div', {}, ...children)
  if (!contents.isEqualNode(place.firstChild)) place.replaceChildren(contents)
}
