/**
 * Reads retained messages for this worker's subscriptions from another member's index, its *source* (PROTOCOL 10.11).
 *
 * Invariant: before each read, the source is sent every matching version that this worker has recently published or delivered. A read
 * therefore returns nothing older, whichever member is the source.
 */
import { STAMP_AHEAD_MS_MAX, wallMsOf } from '../../../core/hybrid-clock.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { RemoteCursorListener, RetainedUsage } from '../../../core/ports/retained-sharing.ts'
import type { LocalSubscription } from '../../../core/ports/routing.ts'
import { compareStamps, isTombstone, withoutPayload } from '../../../core/retained/retained-entry.ts'
import type { IndexSummary } from '../../wire/retained-frame-codec.ts'
import { decodeEntries } from '../entry-frames.ts'
import type { RetainedLink } from '../retained-links.ts'
import type { TopicMarks } from './delivered-versions.ts'
import { detached, inFrames } from './entry-payloads.ts'
import { LateMessages } from './late-messages.ts'
import type { MemberRoles } from './member-roles.ts'
import { PagedCursor, type CursorSource } from './paged-cursor.ts'
import { RECENT_MS, RecentEntries } from './recent-entries.ts'
import { NO_SUMMARY, type FrameOf, type SharingContext } from './sharing-context.ts'
import { SourceSelector } from './source-selector.ts'
import { SourceView } from './source-view.ts'

export class IndexReader implements CursorSource {
  /** Undefined until a source has responded. */
  usage: RetainedUsage | undefined
  readonly view: SourceView
  readonly late: LateMessages
  readonly #context: SharingContext
  readonly recent: RecentEntries
  readonly #cursors = new Map<number, PagedCursor>()
  readonly #cursorOf = new Map<LocalSubscription, PagedCursor>()
  /** The callbacks of the lookups that the source has not answered, by request. */
  readonly #lookups = new Map<number, (sizes: readonly number[]) => void>()
  readonly #selector: SourceSelector
  #lastId = 0
  /** Describes an index whose entries the subscriptions have. A new source reports how its own differs. */
  #summary: IndexSummary = NO_SUMMARY
  /** True until the source has reported those differences. */
  #isCatchingUp = false
  /** Until this time, a source may not know all subscriptions. */
  #unconfirmedUntilMs = 0

  constructor(context: SharingContext) {
    this.#context = context
    this.#selector = new SourceSelector(context)
    this.recent = new RecentEntries(context.clock)
    this.view = new SourceView(context, this)
    this.late = new LateMessages(context, () => this.usage)
  }

  get source(): RetainedLink | undefined {
    return this.#selector.source
  }

  get isIdle(): boolean {
    return this.#cursors.size === 0
  }

  tick(): void {
    this.recent.evict()
    this.sendUnsent()
    this.view.tick()
    this.#selector.tick()
  }

  /** Call after every tick, and when the members or links have changed. */
  chooseSource(roles: MemberRoles): void {
    const previous = this.source
    this.#selector.select(roles)
    if (this.source === previous) return
    previous?.send({ type: 'detach' })
    this.#lookups.clear()
    if (this.source === undefined) this.view.sourceChanged()
    else this.#attach(this.source)
    for (const cursor of this.#cursors.values()) cursor.sourceChanged()
  }

  stop(): void {
    this.source?.send({ type: 'detach' })
  }

  #attach(link: RetainedLink): void {
    this.#isCatchingUp = true
    this.recent.sourceChanged()
    const isUnconfirmed = this.#isFuture(this.#unconfirmedUntilMs)
    link.send({ type: 'attach', isUnconfirmed, summary: this.#summary })
    // Before the ping, whose response lets a new worker serve clients.
    this.view.sourceChanged()
    this.#selector.ping(link)
  }

  open(subscription: LocalSubscription, listener: RemoteCursorListener): PagedCursor {
    const { filter } = subscription
    const statistics = filter.startsWith('$SYS/') ? this.#context.replica.cursor(filter) : undefined
    const cursor = new PagedCursor({ id: ++this.#lastId, subscription }, this, listener, statistics)
    this.#cursors.set(cursor.id, cursor)
    this.#cursorOf.set(subscription, cursor)
    this.late.subscribed(subscription)
    return cursor
  }

  request({ id, subscription: { filter, routedFromMs = 0 } }: PagedCursor): number {
    if (this.source === undefined) return Infinity
    this.#unconfirmedUntilMs = Math.max(this.#unconfirmedUntilMs, routedFromMs)
    const isUnconfirmed = this.#isFuture(routedFromMs)
    if (this.recent.mayHaveUnsent(filter)) this.sendUnsent()
    this.source.send({ type: 'read', cursor: id, request: ++this.#lastId, isUnconfirmed, filter })
    return this.#lastId
  }

  lookUp(topics: readonly string[], done: (sizes: readonly number[]) => void): void {
    if (this.source === undefined) return
    this.sendUnsent()
    this.#lookups.set(++this.#lastId, done)
    this.source.send({ type: 'lookup', request: this.#lastId, topics })
  }

  /** True if `recent` may miss a newer version. A burst of retained messages evicts even recent ones. */
  mayHaveForgottenNewer(entry: RetainedEntry): boolean {
    return !this.#isRecent(entry) || this.late.isSuperseded(entry)
  }

  newMarks(): TopicMarks {
    return this.late.versions.newMarks()
  }

  close({ id, subscription, isOpenAtSource }: PagedCursor): void {
    this.#cursors.delete(id)
    this.#cursorOf.delete(subscription)
    if (isOpenAtSource) this.source?.send({ type: 'close', cursor: id })
  }

  /** Call for every retained message that this worker routes to its subscribers. */
  routed(entry: RetainedEntry): void {
    this.recent.add(this.#inline(entry), false)
    this.view.routed(entry)
    if (this.#context.hasSubscriber(entry.topic)) this.late.delivered(entry)
  }

  /** Call for an entry that reached this worker's own store in a batch or through anti-entropy. */
  storedUnrouted(entry: RetainedEntry): void {
    const isChange = this.#context.role() !== 'loading' || this.#isRecent(entry)
    if (isChange) this.#deliverLate(this.#inline(entry), undefined, true)
  }

  /** Returns false if the frame is invalid. */
  handle(
    link: RetainedLink,
    frame: FrameOf<'status' | 'changes' | 'found' | 'sizes' | 'usage' | 'absent'>,
  ): boolean {
    this.#selector.responded(link)
    if (link !== this.source) return true
    if (frame.type === 'usage') return this.view.onUsage(frame)
    if (frame.type === 'status') this.#onStatus(frame)
    else if (frame.type === 'absent') this.view.absentBytes = frame.byteCount
    else if (frame.type === 'sizes') {
      this.#lookups.get(frame.request)?.(frame.sizes)
      this.#lookups.delete(frame.request)
    } else {
      const entries = decodeEntries(frame.entries, this.#context.timeline.now())
      if (entries === undefined) return false
      if (frame.type === 'found') this.#onFound(frame, entries.map(detached))
      else for (const entry of entries) this.#onChange(entry, frame.lastRequest)
    }
    return true
  }

  #onStatus({ time, count, byteCount, summary }: FrameOf<'status'>): void {
    const { replica, clock } = this.#context
    replica.hybridClock.follow(time)
    if (Math.abs(wallMsOf(time) - clock.wallNow()) < STAMP_AHEAD_MS_MAX) replica.clockConfirmed()
    this.usage = { count, byteCount }
    if (summary.second === 0) return
    this.#summary = summary
    this.#isCatchingUp = false
  }

  #onChange(received: RetainedEntry, lastRequest: number): void {
    const { replica, role, hasSubscriber } = this.#context
    if (role() === 'reader' && !hasSubscriber(received.topic)) return
    const { source } = this
    const entry = detached(received)
    this.#afterForwards([entry], () => {
      this.#deliverLate(entry, source === this.source ? lastRequest : undefined)
      // During a change of role, new subscriptions may read this worker's own index, and would not get the entry late again.
      if (role() !== 'reader') replica.applyUnrouted(entry, true)
    })
  }

  #onFound(frame: FrameOf<'found'>, entries: readonly RetainedEntry[]): void {
    if (this.#isCatchingUp) {
      // The page may lack entries that the summary includes, and may have some that older subscriptions are still waiting for.
      this.#summary = { ...this.#summary, checksums: NO_SUMMARY.checksums }
      for (const entry of entries) this.#onChange(entry, 0)
    }
    this.#afterForwards(entries, () => {
      const cursor = this.#cursors.get(frame.cursor)
      if (cursor?.awaits(frame.request) !== true) return
      cursor.receive(
        entries.flatMap(entry => this.#read(cursor, entry) ?? []),
        frame.isLast,
      )
    })
  }

  /** Records an entry of a page. Returns the message that the subscription gets for its topic, if any. */
  #read(cursor: PagedCursor, found: RetainedEntry): RetainedEntry | undefined {
    if (cursor.omits(found.topic)) return undefined
    const { hybridClock } = this.#context.replica
    hybridClock.observe(found.stamp.time)
    if (this.#isRecent(found)) this.recent.add(found, true)
    const newest = this.recent.atLeast(found) ?? found
    const entry = hybridClock.isAhead(newest.stamp.time) ? found : newest
    if (this.late.isSuperseded(entry)) {
      this.late.readSuperseded(entry.topic, cursor.subscription)
      if (cursor.hasRestarted) return undefined
    } else this.late.delivered(entry)
    return isTombstone(entry) ? undefined : entry
  }

  #afterForwards(entries: readonly RetainedEntry[], done: () => void): void {
    this.#context.barrier.after(
      entries.filter(entry => this.recent.atLeast(entry) === undefined),
      done,
    )
  }

  /**
   * `lastRequest` is the last read that the source received before the change; undefined if the change is not from the current source.
   * `isStored` is true if the entry has just changed this worker's own store.
   */
  #deliverLate(entry: RetainedEntry, lastRequest: number | undefined, isStored = false): void {
    const { replica, role, hasSubscriber } = this.#context
    if (!hasSubscriber(entry.topic)) return
    const own = replica.entryOf(entry.topic)
    const isNewer = (other = entry): boolean => compareStamps(other.stamp, entry.stamp) > 0
    if (isNewer(own) || isNewer(this.recent.atLeast(entry))) return
    if (own !== undefined && !isStored && role() !== 'loading') this.late.deliveredFromOwnIndex(own)
    replica.hybridClock.observe(entry.stamp.time)
    const willRead = (subscription: LocalSubscription): boolean =>
      this.#cursorOf.get(subscription)?.willRead(entry.topic, lastRequest ?? this.#lastId) === true
    const isNew = this.late.deliver(entry, willRead, isStored)
    if (isNew || this.#isRecent(entry)) this.recent.add(entry, lastRequest !== undefined)
  }

  sendUnsent(): void {
    if (this.source === undefined) return
    for (const entries of inFrames(this.#context, this.recent.takeUnsent()))
      this.source.send({ type: 'store', request: 0, entries })
  }

  #isFuture(atMs: number): boolean {
    return atMs > Math.ceil(this.#context.clock.now())
  }

  /** Returns a copy of the entry without a large payload. */
  #inline(entry: RetainedEntry): RetainedEntry {
    return detached(this.#context.placement.isLarge(entry) ? withoutPayload(entry) : entry)
  }

  #isRecent({ stamp }: RetainedEntry): boolean {
    return wallMsOf(stamp.time) > this.#context.clock.wallNow() - RECENT_MS
  }
}
