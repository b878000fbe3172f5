/**
 * Paginated listings for the admin API.
 *
 * A listing is a live iterator that is kept between pages, so the full result is never built or sorted. A page takes a limited number of
 * iterator steps and may be short. Only the most recent unfinished listings are kept.
 */
import { limits } from '../../../core/limits.ts'
import type { Random } from '../../../core/ports/random.ts'
import type { Page } from '../../../core/ports/operator/page.ts'

/** A live iterator. It can yield undefined for an item that the query excludes, so that the item counts toward a page's step limit. */
type Items<Item> = Iterator<Item | undefined, unknown>

interface Listing<Item> {
  readonly items: Items<Item>
  readonly limit: number
}

const NAME_BYTES = 12

export class Listings<Item> {
  readonly #random: Random
  /** Unfinished listings, keyed by the cursor of the next page, oldest first. */
  readonly #open = new Map<string, Listing<Item>>()

  constructor(random: Random) {
    this.#random = random
  }

  first(items: Items<Item>, limit: number): Page<Item> {
    return this.#page({ items, limit })
  }

  /** Returns the page at the cursor `next`; undefined if the cursor is unknown, already used or evicted. */
  more(next: string): Page<Item> | undefined {
    const listing = this.#open.get(next)
    this.#open.delete(next)
    return listing && this.#page(listing)
  }

  #page(listing: Listing<Item>): Page<Item> {
    const found: Item[] = []
    for (let scanned = 0; scanned < limits.listedPerPageMax && found.length < listing.limit; scanned++) {
      const { done, value } = listing.items.next()
      if (done === true) return { items: found, next: undefined }
      if (value !== undefined) found.push(value)
    }
    return { items: found, next: this.#keep(listing) }
  }

  #keep(listing: Listing<Item>): string {
    const name = Buffer.from(this.#random.bytes(NAME_BYTES)).toString('hex')
    this.#open.set(name, listing)
    const [oldest] = this.#open.keys()
    if (this.#open.size > limits.listingsOpenMax && oldest !== undefined) {
      this.#open.get(oldest)?.items.return?.()
      this.#open.delete(oldest)
    }
    return name
  }
}
