import type { RetainedCursor, RetainedEntry } from '../../../core/ports/retained.ts'
import type { RemoteCursor, RemoteCursorListener } from '../../../core/ports/retained-sharing.ts'
import type { LocalSubscription } from '../../../core/ports/routing.ts'
import type { Publication } from '../../../core/publication.ts'
import type { TopicMarks } from './delivered-versions.ts'

export interface CursorSource {
  /**
   * Calls back with the size of each topic's payload, or 0 if it has no message, before any page arrives that is requested later. Never
   * calls back if there is no source, or if it changes first.
   */
  lookUp(topics: readonly string[], done: (sizes: readonly number[]) => void): void
  /** Requests the next page. Returns the number of the request, or Infinity if there is no source. */
  request(cursor: PagedCursor): number
  newMarks(): TopicMarks
  close(cursor: PagedCursor): void
}

/** The most `skip` calls to remember while no source responds. */
const PENDING_SKIPS_MAX = 128

/** One subscription's position in the source's index. It requests a page only when the previous one has been consumed. */
export class PagedCursor implements RemoteCursor {
  readonly id: number
  readonly subscription: LocalSubscription
  isWaiting = false
  /** True while the source has state for this cursor. */
  isOpenAtSource = false
  /** True if the subscription has read pages of an earlier source. */
  hasRestarted = false
  readonly #source: CursorSource
  readonly #listener: RemoteCursorListener
  /** Finds this member's own `$SYS` statistics, which no other index has. */
  readonly #statistics: RetainedCursor | undefined
  /** The cursor sees all changes that the source made before it received the request with this number. */
  #firstRequest = Infinity
  #pendingRequest = Infinity
  /** In reverse order. */
  #page: RetainedEntry[] = []
  #pendingSkips: ((message: Publication) => boolean)[] = []
  /** The topics that were read or skipped. They are kept here, so that they outlast the source. */
  #omitted: TopicMarks | undefined
  /** Skipped topics that are being looked up. Only those with a message enter `#omitted`, which bounds its size. */
  readonly #lookups: (readonly string[])[] = []
  #hasPage = false
  #isAtEnd = false

  constructor(
    { id, subscription }: Pick<PagedCursor, 'id' | 'subscription'>,
    source: CursorSource,
    listener: RemoteCursorListener,
    statistics: RetainedCursor | undefined,
  ) {
    this.id = id
    this.subscription = subscription
    this.#source = source
    this.#listener = listener
    this.#statistics = statistics
  }

  get isDone(): boolean {
    return this.#isAtEnd && this.#page.length === 0
  }

  omits(topic: string): boolean {
    return this.#omitted?.has(topic) === true
  }

  /** True if the cursor will return a change that the source made when `lastRequest` was the last request that it had received. */
  willRead(topic: string, lastRequest: number): boolean {
    return this.#firstRequest > lastRequest && !this.omits(topic)
  }

  prefetch(): boolean {
    if (this.#hasPage || this.#isAtEnd) return false
    if (!this.isWaiting) this.#request()
    return this.isOpenAtSource
  }

  next(): Publication | undefined {
    if (this.#statistics?.isDone === false) {
      const message = this.#statistics.next()
      return message?.stamp === undefined ? message : undefined
    }
    if (this.#page.length === 0 && !this.#isAtEnd && !this.isWaiting) this.#request()
    return this.#page.pop()
  }

  skip(topics: readonly string[], isSuperseded: (message: Publication) => boolean): void {
    this.#page = this.#page.filter(entry => !isSuperseded(entry))
    if (this.#isAtEnd) return
    if (this.isWaiting && this.#pendingSkips.push(isSuperseded) > PENDING_SKIPS_MAX) return this.#lose()
    if (topics.length === 0) return
    if (this.#lookups.push(topics) > PENDING_SKIPS_MAX) return this.#lose()
    this.#lookUp(topics)
  }

  close(): void {
    this.#statistics?.close()
    this.#omitted?.close()
    this.#source.close(this)
    this.#page = []
    this.#isAtEnd = true
    this.isWaiting = this.isOpenAtSource = false
  }

  awaits(request: number): boolean {
    return this.isWaiting && request === this.#pendingRequest
  }

  receive(entries: readonly RetainedEntry[], isLast: boolean): void {
    const skips = this.#pendingSkips.splice(0)
    this.#page = entries.filter(entry => !skips.some(isSuperseded => isSuperseded(entry))).reverse()
    this.#hasPage = true
    this.#isAtEnd = isLast
    this.isOpenAtSource = !isLast
    for (const { topic } of entries) this.#omit(topic)
    this.isWaiting = false
    this.#listener.onPage()
  }

  /** Starts over, because indexes do not share an order. */
  sourceChanged(): void {
    this.isOpenAtSource = false
    this.#firstRequest = this.#isAtEnd ? 0 : Infinity
    if (this.#isAtEnd) return
    this.hasRestarted = this.#hasPage
    for (const topics of this.#lookups) this.#lookUp(topics)
    if (this.isWaiting) this.#request()
  }

  #lookUp(topics: readonly string[]): void {
    this.#source.lookUp(topics, sizes => {
      this.#lookups.shift()
      for (const [index, topic] of topics.entries()) if (sizes[index] !== 0) this.#omit(topic)
    })
  }

  #omit(topic: string): void {
    if (!this.#isAtEnd) (this.#omitted ??= this.#source.newMarks()).add(topic)
  }

  #request(): void {
    this.isWaiting = true
    this.#pendingRequest = this.#source.request(this)
    this.isOpenAtSource = this.#pendingRequest < Infinity
    this.#firstRequest = Math.min(this.#firstRequest, this.#pendingRequest)
  }

  #lose(): void {
    this.close()
    this.#listener.onLost()
  }
}
