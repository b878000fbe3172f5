/**
 * Reads retained messages for this worker's subscriptions from another member's index, its *source* (PROTOCOL 10.11).
 *
 * Invariant: before each read, the source is sent every recent version that this worker has published or delivered. A read therefore
 * returns nothing older, whichever member is the source.
 */
import { STAMP_AHEAD_MS_MAX, wallMsOf } from '../../../core/hybrid-clock.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { RemoteCursorListener, RetainedUsage } from '../../../core/ports/retained-sharing.ts'
import type { LocalSubscription } from '../../../core/ports/routing.ts'
import type { Publication } from '../../../core/publication.ts'
import {
  compareStamps,
  isAbsent,
  withoutPayload,
  withPayload,
} from '../../../core/retained/retained-entry.ts'
import type { EncodedEntry, SharingFrame } from '../../wire/retained-frame-codec.ts'
import { decodeEntries, encodeEntry } from '../entry-frames.ts'
import type { RetainedLink } from '../retained-links.ts'
import type { MemberRoles } from './member-roles.ts'
import { PagedCursor, type CursorSource } from './paged-cursor.ts'
import { SEEN_MS, SeenEntries } from './seen-entries.ts'
import { FRAME_BYTES, type SharingContext } from './sharing-context.ts'

/** A source is replaced after this many pings without any frame from it. */
const UNANSWERED_PINGS_MAX = 2
/** A new source reports the changes stamped up to this long before the previous one last responded, which that one may have lacked. */
const OVERLAP_MS = 15_000
/** How long unfinished cursors can postpone the return to a preferred source. */
const RETURN_DELAY_MS_MAX = 30_000

export class IndexReader implements CursorSource {
  source: RetainedLink | undefined
  /** Undefined until a source has responded. */
  usage: RetainedUsage | undefined
  readonly #context: SharingContext
  readonly #seen: SeenEntries
  readonly #cursors = new Map<number, PagedCursor>()
  readonly #cursorOf = new Map<LocalSubscription, PagedCursor>()
  /** Former sources that have not responded since. */
  readonly #unresponsive = new Set<RetainedLink>()
  #lastId = 0
  #unansweredPings = 0
  /** Wall clock time of the last STATUS, which follows all earlier changes. */
  #informedUntilMs = Infinity
  #returnDueMs: number | undefined

  constructor(context: SharingContext) {
    this.#context = context
    this.#seen = new SeenEntries(context.clock)
  }

  get isIdle(): boolean {
    return this.#cursors.size === 0
  }

  tick(): void {
    this.#seen.evict()
    this.#sendUnsent()
    for (const link of this.#unresponsive) {
      if (!link.isUp) this.#unresponsive.delete(link)
      else if (link !== this.source) this.#ping(link)
    }
    if (this.source === undefined) return
    if (this.#unansweredPings++ >= UNANSWERED_PINGS_MAX) this.#unresponsive.add(this.source)
    this.#ping(this.source)
  }

  /** Call after every tick, and when the members or links have changed. */
  chooseSource({ sources, ownSource }: MemberRoles): void {
    const { links, clock, logger } = this.#context
    const current = this.source
    const linked = sources.flatMap(({ nodeId }) => links.get(nodeId) ?? [])
    const responsive = linked.filter(link => !this.#unresponsive.has(link))
    const best = responsive[0] ?? linked.find(link => link === current) ?? linked[0]
    if (current !== undefined && best !== current && responsive.includes(current)) {
      this.#returnDueMs ??= clock.now() + RETURN_DELAY_MS_MAX
      if (clock.now() < this.#returnDueMs && [...this.#cursors.values()].some(cursor => cursor.isUnderWay))
        return
    }
    this.#returnDueMs = undefined
    if (best === current) return
    if (best !== undefined)
      logger.info('reading retained messages from the index of another member', {
        event: 'retained.source-changed',
        source: best.nodeId,
        isOnThisMachine: best.nodeId === ownSource,
      })
    this.#attach(best)
  }

  stop(): void {
    this.source?.send({ type: 'detach' })
  }

  #attach(link: RetainedLink | undefined): void {
    this.source?.send({ type: 'detach' })
    this.source = link
    this.#unansweredPings = 0
    this.#seen.sourceChanged()
    link?.send({ type: 'attach', sinceMs: this.usage === undefined ? 0 : this.#informedUntilMs - OVERLAP_MS })
    if (link !== undefined) this.#ping(link)
    for (const cursor of this.#cursors.values()) cursor.sourceChanged()
  }

  #ping(link: RetainedLink): void {
    link.send({ type: 'ping', time: this.#context.replica.hybridClock.next() })
  }

  open(subscription: LocalSubscription, listener: RemoteCursorListener): PagedCursor {
    const { filter } = subscription
    const statistics = filter.startsWith('$SYS/') ? this.#context.replica.cursor(filter) : undefined
    const cursor = new PagedCursor({ id: ++this.#lastId, subscription }, this, listener, statistics)
    this.#cursors.set(cursor.id, cursor)
    this.#cursorOf.set(subscription, cursor)
    return cursor
  }

  request({ id, subscription: { filter, routedFromMs = 0 } }: PagedCursor): number {
    if (this.source === undefined) return Infinity
    this.#sendUnsent()
    const isUnconfirmed = routedFromMs > Math.ceil(this.#context.clock.now())
    this.source.send({ type: 'read', cursor: id, request: ++this.#lastId, isUnconfirmed, filter })
    return this.#lastId
  }

  skip({ id, subscription: { filter } }: PagedCursor, topics: readonly string[]): boolean {
    this.#sendUnsent()
    this.source?.send({ type: 'skip', cursor: id, filter, topics })
    return this.source !== undefined
  }

  close({ id, subscription, isOpenAtSource }: PagedCursor): void {
    this.#cursors.delete(id)
    this.#cursorOf.delete(subscription)
    if (isOpenAtSource) this.source?.send({ type: 'close', cursor: id })
  }

  /** Call for every retained message that this worker routes to its subscribers. */
  routed(entry: RetainedEntry): void {
    this.#seen.add(this.#inline(entry), false)
  }

  /** Call for an entry that reached this worker's own store in a batch or through anti-entropy. */
  storedUnrouted(entry: RetainedEntry): void {
    if (this.#isRecent(entry)) this.#deliverLate(entry, undefined)
  }

  /** Returns false if the frame is invalid. */
  handle(from: NodeId, frame: Extract<SharingFrame, { type: 'status' | 'changes' | 'found' }>): boolean {
    const link = this.#context.links.get(from)
    if (link !== undefined) this.#unresponsive.delete(link)
    if (link !== this.source) return true
    this.#unansweredPings = 0
    if (frame.type === 'status') {
      this.#onStatus(frame)
      return true
    }
    const entries = decodeEntries(frame.entries, this.#context.timeline.now())
    if (entries === undefined) return false
    if (frame.type === 'found') this.#onFound(frame, entries.map(detached))
    else for (const entry of entries) this.#onChange(entry, frame.lastRequest)
    return true
  }

  #onChange(entry: RetainedEntry, lastRequest: number): void {
    const { replica } = this.#context
    this.#deliverLate(entry, lastRequest)
    // During a change of role, new subscriptions may read this worker's own index, and would not get the entry late again.
    if (!replica.coverage.isOfReader) replica.applyUnrouted(entry, true)
  }

  #onStatus({ time, count, byteCount }: Extract<SharingFrame, { type: 'status' }>): void {
    const { replica, clock } = this.#context
    replica.hybridClock.follow(time)
    if (Math.abs(wallMsOf(time) - clock.wallNow()) < STAMP_AHEAD_MS_MAX) replica.clockConfirmed()
    this.#informedUntilMs = wallMsOf(time)
    this.usage = { count, byteCount }
  }

  #onFound(frame: Extract<SharingFrame, { type: 'found' }>, entries: readonly RetainedEntry[]): void {
    const cursor = this.#cursors.get(frame.cursor)
    if (cursor?.awaits(frame.request) !== true) return
    for (const entry of entries) {
      this.#context.replica.hybridClock.observe(entry.stamp.time)
      if (this.#isRecent(entry)) this.#seen.add(entry, true)
      else this.#seen.addStampOf(entry)
    }
    cursor.receive(entries, frame.isLast)
  }

  /** `lastRequest` is the last read that the source received before the change; undefined if the change is not from the source. */
  #deliverLate(entry: RetainedEntry, lastRequest: number | undefined): void {
    const { replica, hasSubscriber, deliverLate } = this.#context
    if (!hasSubscriber(entry.topic)) return
    const stored = replica.entryOf(entry.topic)
    if (stored !== undefined && compareStamps(stored.stamp, entry.stamp) > 0) return
    if (!this.#seen.add(this.#inline(entry), lastRequest !== undefined)) return
    replica.hybridClock.observe(entry.stamp.time)
    deliverLate(detached(entry), {
      willRead: subscription =>
        (this.#cursorOf.get(subscription)?.firstRequest ?? 0) > (lastRequest ?? this.#lastId),
      complete: (late, done) =>
        complete(this.#context, late, whole => done(this.#seen.isSuperseded(late) ? undefined : whole)),
    })
  }

  #sendUnsent(): void {
    if (this.source === undefined) return
    const entries: EncodedEntry[] = []
    let byteCount = 0
    for (const entry of this.#seen.takeUnsent()) {
      const encoded = encodeEntry(this.#context, entry)
      entries.push(encoded)
      byteCount += encoded.publish.length
      if (byteCount < FRAME_BYTES) continue
      this.source.send({ type: 'store', request: 0, entries: entries.splice(0) })
      byteCount = 0
    }
    if (entries.length > 0) this.source.send({ type: 'store', request: 0, entries })
  }

  /** Returns a copy of the entry without a large payload. */
  #inline(entry: RetainedEntry): RetainedEntry {
    return detached(this.#context.placement.isLarge(entry) ? withoutPayload(entry) : entry)
  }

  #isRecent({ stamp }: RetainedEntry): boolean {
    return wallMsOf(stamp.time) > this.#context.clock.wallNow() - SEEN_MS
  }
}

/** Implements `RetainedSharing.complete`. */
export function complete(
  { replica, placement }: SharingContext,
  entry: RetainedEntry,
  done: (whole: Publication | undefined) => void,
): void {
  if (!isAbsent(entry)) return done(entry)
  const fetch = (): void => placement.fetch(entry, payload => done(payload && withPayload(entry, payload)))
  // This worker has the payload of its own message until the holders do.
  const own = replica.isCurrent(entry) ? replica.entryOf(entry.topic) : undefined
  if (own?.storedBytes === undefined) fetch()
  else replica.read(own, whole => (whole === undefined ? fetch() : done(whole)))
}

/** Returns a copy that has no message id and refers to no packet or frame. */
function detached({
  topic,
  payload,
  qos,
  properties,
  expiresAtMs,
  stamp,
  absentBytes,
}: RetainedEntry): RetainedEntry {
  const bytes = { payload: Buffer.from(payload), properties: properties && Buffer.from(properties) }
  const entry = { topic, ...bytes, qos, retain: true, expiresAtMs, publisher: '', stamp }
  return absentBytes === undefined ? entry : { ...entry, absentBytes }
}
