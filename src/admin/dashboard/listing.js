// @ts-check
/** @import { Child } from './dom.js' */
import { pager, param } from './address.js'
import { ask } from './api.js'
import { amount, element, missingData } from './dom.js'

const PAGE_ROWS = 50
const REQUEST_ITEMS = 200

/**
 * Renders the page of a listing whose number is in the address. The API's cursors can be used only once, so it reads from the start.
 *
 * @template Item
 * @param {object} listing
 * @param {string} listing.path Includes the query.
 * @param {string} listing.field The response's field with the items.
 * @param {string} listing.none The text for an empty listing.
 * @param {(items: Item[]) => Child | Child[]} listing.render
 * @param {AbortSignal} round
 */
export async function listingPage({ path, field, none, render }, round) {
  const number = Math.max(1, Number.parseInt(param('page')) || 1)
  const [start, end] = [(number - 1) * PAGE_ROWS, number * PAGE_ROWS]
  /** @type {Item[]} */
  const items = []
  /** @type {[Set<string>, Set<string>]} */
  const [unresponsive, outdated] = [new Set(), new Set()]
  let count = 0
  /** @type {string | null} */
  let next = null
  do {
    round.throwIfAborted()
    /** @type {Record<string, Item[]> & { next: string | null, unresponsive?: string[], outdated?: string[] }} */
    const page = await ask(`${path}&limit=${REQUEST_ITEMS}${next ? `&next=${encodeURIComponent(next)}` : ''}`)
    for (const item of page[field] ?? []) if (++count > start && count <= end) items.push(item)
    for (const node of page.unresponsive ?? []) unresponsive.add(node)
    for (const node of page.outdated ?? []) outdated.add(node)
    next = page.next
  } while (next !== null && count <= end)
  const position = items.length === 0 ? 'No more.' : `${amount(start + 1)}–${amount(start + items.length)}`
  const previous = number > 1 && { page: String(Math.min(number - 1, Math.ceil(count / PAGE_ROWS))) }
  return [
    missingData({ unresponsive: [...unresponsive], outdated: [...outdated] }, 'The list is incomplete.'),
    count === 0 ? element('p', {}, none) : '',
    count > PAGE_ROWS || (count > 0 && number > 1)
      ? pager(position, previous, count > end && { page: String(number + 1) })
      : '',
    items.length === 0 ? '' : render(items),
  ].flat()
}
