/** Serves this member's retained index to the workers that have none (PROTOCOL 10.11). */
import { wallMsOf } from '../../../core/hybrid-clock.ts'
import type { NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { covers, type RetainedCoverage } from '../../../core/retained/retained-coverage.ts'
import {
  compareStamps,
  isErasure,
  isTombstone,
  payloadBytesOf,
} from '../../../core/retained/retained-entry.ts'
import { topicMatches } from '../../../core/topic.ts'
import {
  storeOutcome,
  type EncodedEntry,
  type IndexSummary,
  type SharingFrame,
} from '../../wire/retained-frame-codec.ts'
import { decodeEntries, encodeEntry } from '../entry-frames.ts'
import type { RetainedLink } from '../retained-links.ts'
import { SETTLED_MS } from '../retained-sync.ts'
import { AttachedReader } from './attached-reader.ts'
import { detached } from './entry-payloads.ts'
import { NO_SUMMARY, type FrameOf, type SharingContext } from './sharing-context.ts'
import { UnconfirmedFilters } from './unconfirmed-filters.ts'
import { usageReport } from './usage-report.ts'

type Request = Exclude<
  SharingFrame,
  { type: 'time' | 'status' | 'changes' | 'found' | 'sizes' | 'stored' | 'usage' | 'absent' }
>

export class IndexSource {
  readonly #context: SharingContext
  readonly #readers = new Map<NodeId, AttachedReader>()
  readonly #unconfirmed: UnconfirmedFilters
  /** Entries from readers that wait at the `ForwardBarrier`. */
  readonly #awaited = new Set<RetainedEntry>()
  /** Computed at most once per tick. */
  #summary: IndexSummary | undefined
  /** Responses that wait for the journal, in order. */
  readonly #uncommitted: { readonly sequence: number; readonly send: () => void }[] = []

  constructor(context: SharingContext) {
    this.#context = context
    this.#unconfirmed = new UnconfirmedFilters(context.clock, context.secret)
    context.journal.onCommitted(() => this.#sendCommitted())
  }

  get readerCount(): number {
    return this.#readers.size
  }

  detach(nodeId: NodeId): void {
    this.#readers.get(nodeId)?.close()
    this.#readers.delete(nodeId)
  }

  stop(): void {
    for (const nodeId of this.#readers.keys()) this.detach(nodeId)
  }

  tick(): void {
    const { links, transport } = this.#context
    this.#summary = undefined
    this.#unconfirmed.evict()
    for (const nodeId of this.#readers.keys())
      if ((links.get(nodeId)?.pump.heldBytes ?? 0) > limits.retainedRequestedBytesMax)
        transport.disconnect(nodeId, 'peer did not read the retained messages that it requested')
  }

  /** Reports a topic's new version to the readers whose subscriptions may have missed it. */
  changed(entry: RetainedEntry): void {
    if (this.#readers.size === 0) return
    const interested = this.#context.interestedIn(entry)
    const unconfirmed = this.#unconfirmed.readersOf(entry.topic)
    let encoded: EncodedEntry | undefined
    for (const [nodeId, reader] of this.#readers)
      if (reader.isUnconfirmed || interested.includes(nodeId) || unconfirmed?.includes(nodeId) !== false)
        reader.report(entry.topic, (encoded ??= encodeEntry(this.#context, entry)))
  }

  /** Returns false if the frame is invalid. */
  handle(link: RetainedLink, frame: Request): boolean {
    const reader = this.#readers.get(link.nodeId)
    switch (frame.type) {
      case 'attach':
        this.#attach(link, frame)
        return true
      case 'detach':
        this.detach(link.nodeId)
        return true
      case 'ping':
        this.#onPing(link, reader, frame.time)
        return true
      case 'store':
        return this.#onStore(link, frame)
      case 'read':
        if (frame.isUnconfirmed && !this.#unconfirmed.add(frame.filter, link.nodeId))
          reader?.markUnconfirmed()
        reader?.read(
          frame,
          [...this.#awaited].filter(({ topic }) => topicMatches(frame.filter, topic)),
        )
        break
      case 'lookup':
        this.#onLookup(link, frame)
        break
      case 'inspect':
        if (frame.hasAllTenants)
          link.send({ type: 'absent', byteCount: this.#context.replica.limits.absentBytes })
        link.send(usageReport(this.#context, frame, this.#awaited))
        break
      case 'close':
        reader?.closeCursor(frame.cursor)
    }
    return reader !== undefined
  }

  #attach(link: RetainedLink, { isUnconfirmed, summary }: FrameOf<'attach'>): void {
    this.detach(link.nodeId)
    const reader = new AttachedReader(this.#context, link)
    this.#readers.set(link.nodeId, reader)
    if (isUnconfirmed) reader.markUnconfirmed()
    if (summary.second > 0) void reader.catchUp(summary)
  }

  #onPing(link: RetainedLink, reader: AttachedReader | undefined, time: number): void {
    const { hybridClock, count, byteCount } = this.#context.replica
    hybridClock.follow(time)
    // A summary tells the reader that it has all changes up to it.
    reader?.flush()
    const summary = reader?.isCatchingUp === false ? (this.#summary ??= this.#summarize()) : NO_SUMMARY
    link.send({ type: 'status', time: hybridClock.next(), count, byteCount, summary })
  }

  #summarize(): IndexSummary {
    const { replica, clock } = this.#context
    const second = Math.floor((clock.wallNow() - SETTLED_MS) / 1000)
    return { second, checksums: replica.checksums.ofBuckets(second) }
  }

  #onLookup(link: RetainedLink, { request, topics }: FrameOf<'lookup'>): void {
    const entries = topics.map(topic => this.#context.replica.entryOf(topic))
    link.send({ type: 'sizes', request, sizes: entries.map(entry => (entry ? payloadBytesOf(entry) : 0)) })
  }

  #onStore(link: RetainedLink, frame: FrameOf<'store'>): boolean {
    const { replica, timeline, journal } = this.#context
    const { request } = frame
    const entries = decodeEntries(frame.entries, timeline.now())
    if (entries === undefined) return false
    const coverage = replica.coverage.current()
    if (request === 0) {
      for (const entry of entries)
        if (!replica.isCurrent(entry)) this.#storeAfterForwards(link, detached(entry), coverage)
      return true
    }
    const outcomes = entries.map(entry => this.#store(entry, coverage))
    const send = (): void => link.send({ type: 'stored', request, outcomes: Uint8Array.from(outcomes) })
    this.#uncommitted.push({ sequence: journal.appended, send })
    this.#sendCommitted()
    return true
  }

  #storeAfterForwards(link: RetainedLink, entry: RetainedEntry, coverage: RetainedCoverage): void {
    this.#awaited.add(entry)
    this.#context.barrier.after([entry], () => {
      this.#awaited.delete(entry)
      // The reader may have got the message from an outbox. One that it has published comes again with its handover.
      if (this.#context.replica.ignoreIfStale(entry)) return
      if (this.#store(entry, coverage) !== storeOutcome.superseded || isTombstone(entry)) return
      // A deletion that replaced no message here was not reported, but the reader's subscribers now have one.
      const current = this.#context.replica.entryOf(entry.topic)
      if (current !== undefined && isTombstone(current) && !isErasure(current))
        this.#readers.get(link.nodeId)?.report(entry.topic, encodeEntry(this.#context, current))
    })
  }

  #store(entry: RetainedEntry, { periods, forgottenMs }: RetainedCoverage): number {
    const { replica, sync } = this.#context
    const stampMs = wallMsOf(entry.stamp.time)
    const isDeletedIfUnknown =
      stampMs <= forgottenMs &&
      (isTombstone(entry) || covers(periods, stampMs) || replica.tombstones.wasDeleted(entry))
    if (isDeletedIfUnknown && replica.entryOf(entry.topic) === undefined) return storeOutcome.superseded
    if (replica.applyUnrouted(entry, true)) sync.stored(entry.stamp)
    const current = replica.entryOf(entry.topic)
    const difference = current === undefined ? -1 : compareStamps(current.stamp, entry.stamp)
    if (difference === 0) return storeOutcome.stored
    return difference > 0 ? storeOutcome.superseded : storeOutcome.rejected
  }

  #sendCommitted(): void {
    while ((this.#uncommitted[0]?.sequence ?? Infinity) <= this.#context.journal.committed)
      this.#uncommitted.shift()?.send()
  }
}
