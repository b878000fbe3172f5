// @ts-check
/** The address, `#/PAGE?QUERY`, holds every search, selection and page number, so that reload, Back and a shared link restore them. */
/** @import { Child } from './dom.js' */
import { element } from './dom.js'
import { refresh } from './refresh.js'

/** @typedef {Record<string, string | string[]>} Changes An empty value removes its parameter. */

export function pageName() {
  return location.hash.replace(/^#\/?|\?.*/gs, '')
}

export function params() {
  return new URLSearchParams(location.hash.replace(/^[^?]*/, ''))
}

/** Returns an empty string for an absent parameter. @param {string} name */
export function param(name) {
  return params().get(name) ?? ''
}

/**
 * Changes parameters of the open page, and refreshes it.
 *
 * @param {Changes} changes
 * @param {'pushState' | 'replaceState'} method Whether Back returns to the present state.
 */
export function setParams(changes, method = 'pushState') {
  const query = params()
  for (const [name, values] of Object.entries(changes)) {
    query.delete(name)
    for (const value of [values].flat()) if (value !== '') query.append(name, value)
  }
  query.sort()
  const hash = `#/${pageName()}${query.size === 0 ? '' : `?${query}`}`
  if (hash !== location.hash) history[method](null, '', hash)
  return refresh()
}

/** Selects an item on its page, which the user may have left in the meantime. @param {string} page @param {string} id */
export function goToItem(page, id) {
  if (page === pageName()) void setParams({ id })
  else location.hash = `#/${page}?${new URLSearchParams({ id })}`
}

/** A text field that starts with the value of a parameter. @param {string} name @param {Parameters<typeof element>[1]} attributes */
export function paramInput(name, attributes = { type: 'search' }) {
  return element('input', { autocomplete: 'off', ...attributes, ...(param(name) && { value: param(name) }) })
}

/**
 * Ties a drop-down to a parameter.
 *
 * @param {string} name
 * @param {HTMLSelectElement} select
 * @param {Changes} resets Parameters that a new choice invalidates, such as the page number.
 */
export function paramSelect(name, select, resets = {}) {
  select.value = param(name)
  if (select.selectedIndex === -1) select.selectedIndex = 0
  select.addEventListener('change', () => void setParams({ [name]: select.value, ...resets }))
  return select
}

/** Opens an item of a list, and scrolls to it. @param {Child} text @param {Changes} changes @param {HTMLElement} details */
export function itemButton(text, changes, details) {
  const onclick = () => setParams(changes).then(() => details.scrollIntoView({ block: 'nearest' }))
  return element('button', { type: 'button', class: 'link', onclick }, text)
}

/** @param {string} position @param {Changes | false} previous @param {Changes | false} next */
export function pager(position, previous, next) {
  /** @param {string} text @param {Changes | false} changes */
  const turn = (text, changes) =>
    element('button', { type: 'button', disabled: !changes, onclick: () => setParams(changes || {}) }, text)
  return element(
    'p',
    { class: 'pager' },
    element('span', { role: 'status' }, position),
    previous || next ? [turn('Previous page', previous), turn('Next page', next)] : '',
  )
}
