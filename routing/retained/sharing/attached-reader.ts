/**
 * A source's state for one reader: its cursors, and the changes to report to it.
 *
 * Invariant: a change is reported before any page that was completed after it, so a page never hides a change from older subscriptions.
 */
import { pause } from '../../../core/backoff.ts'
import { wallMsOf } from '../../../core/hybrid-clock.ts'
import { limits } from '../../../core/limits.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { RetainedCursor, RetainedEntry } from '../../../core/ports/retained.ts'
import { isAbsent, isErasure, payloadBytesOf } from '../../../core/retained/retained-entry.ts'
import type { EncodedEntry, IndexSummary } from '../../wire/retained-frame-codec.ts'
import { encodeEntry } from '../entry-frames.ts'
import type { RetainedLink } from '../retained-links.ts'
import { inFrames } from './entry-payloads.ts'
import { FRAME_BYTES, type FrameOf, type SharingContext } from './sharing-context.ts'

type Read = FrameOf<'read'>

/** Changes are collected for this long. The reader has usually received the forward by then, and ignores the report. */
const REPORT_DELAY_MS = 100
/** Estimated bytes of an entry in a frame, apart from its topic, properties and payload. */
const ENTRY_BYTES = 50
/** Steps of a read that are not taken from the scan budget, so that a narrow subscription never waits for wide ones. */
const FREE_STEPS = 16
/** Entries that `catchUp` passes over before it yields to the event loop. */
const ENTRIES_PER_TURN = 20_000
/** Matching an entry against the reader's interest costs as much as passing over this many. */
const MATCH_COST = 20

export class AttachedReader {
  isCatchingUp = false
  readonly #context: SharingContext
  readonly #link: RetainedLink
  readonly #cursors = new Map<number, RetainedCursor>()
  readonly #changes = new Map<string, EncodedEntry>()
  #changedBytes = 0
  #timer: Timer | undefined
  #lastRequest = 0
  #unconfirmedUntilMs = -Infinity
  #isClosed = false

  constructor(context: SharingContext, link: RetainedLink) {
    this.#context = context
    this.#link = link
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
    for (const id of this.#cursors.keys()) this.closeCursor(id)
  }

  /** True while the reader may have unconfirmed subscriptions whose filters this member does not know, and therefore gets all changes. */
  get isUnconfirmed(): boolean {
    return this.#context.clock.now() < this.#unconfirmedUntilMs
  }

  markUnconfirmed(): void {
    this.#unconfirmedUntilMs = this.#context.clock.now() + limits.retainedUnconfirmedMs
  }

  /** Reports the entries that the reader's previous source may have lacked: first the recent ones, then the buckets that differ. */
  async catchUp({ second, checksums }: IndexSummary): Promise<void> {
    const own = this.#context.replica.checksums.ofBuckets(second)
    const buckets = [...own.keys()]
    const { isUnconfirmed } = this
    const sinceMs = second * 1000
    const matches = (entry: RetainedEntry): boolean =>
      this.#context.interestedIn(entry).includes(this.#link.nodeId)
    this.isCatchingUp = true
    await this.#reportBuckets(buckets, sinceMs, entry => isUnconfirmed || matches(entry))
    const differing = buckets.filter(bucket => own[bucket] !== checksums[bucket])
    await this.#reportBuckets(differing, 0, entry => wallMsOf(entry.stamp.time) < sinceMs && matches(entry))
    this.isCatchingUp = false
  }

  async #reportBuckets(
    buckets: readonly number[],
    sinceMs: number,
    isWanted: (entry: RetainedEntry) => boolean,
  ): Promise<void> {
    const { replica, clock } = this.#context
    for (let next = 0; next < buckets.length && !this.#isClosed; await pause(clock, 1)) {
      if (this.#link.pump.heldBytes > 0) continue
      const entries: RetainedEntry[] = []
      for (let cost = 0; cost < ENTRIES_PER_TURN && next < buckets.length; next++) {
        cost += replica.entryCount / replica.bucketCount
        for (const topic of replica.topicsOf(buckets[next] as number, { sinceMs })) {
          cost += MATCH_COST
          const entry = replica.entryOf(topic)
          if (entry !== undefined && !isErasure(entry) && isWanted(entry)) entries.push(entry)
        }
      }
      await this.#reportStored(entries)
    }
  }

  async #reportStored(stored: readonly RetainedEntry[]): Promise<void> {
    const { replica, placement } = this.#context
    const read = (entry: RetainedEntry): Promise<RetainedEntry | undefined> =>
      new Promise(resolve => (placement.isLarge(entry) ? resolve(entry) : replica.read(entry, resolve)))
    const wholes = await Promise.all(stored.map(read))
    if (this.#isClosed) return
    // An entry that has changed since ATTACH must first be reported with its `lastRequest`.
    this.flush()
    const current = wholes.filter(whole => whole !== undefined).filter(whole => replica.isCurrent(whole))
    for (const entries of inFrames(this.#context, current))
      this.#link.send({ type: 'changes', lastRequest: 0, entries })
  }

  report(topic: string, entry: EncodedEntry): void {
    this.#changes.set(topic, entry)
    this.#changedBytes += entry.publish.length
    if (this.#changedBytes >= FRAME_BYTES) this.flush()
    else this.#timer ??= this.#context.clock.schedule(REPORT_DELAY_MS, () => this.flush())
  }

  flush(): void {
    if (this.#changes.size === 0) return
    this.#timer?.cancel()
    this.#timer = undefined
    this.#link.send({ type: 'changes', lastRequest: this.#lastRequest, entries: [...this.#changes.values()] })
    this.#changes.clear()
    this.#changedBytes = 0
  }

  /** `awaited` are matching entries that have not passed the `ForwardBarrier` yet. */
  read(read: Read, awaited: readonly RetainedEntry[]): void {
    this.flush()
    this.#lastRequest = read.request
    const cursor = this.#cursors.get(read.cursor) ?? this.#context.replica.cursor(read.filter)
    this.#cursors.set(read.cursor, cursor)
    this.#context.barrier.after(awaited, () => this.#readPage(read, cursor))
  }

  closeCursor(id: number): void {
    this.#cursors.get(id)?.close()
    this.#cursors.delete(id)
  }

  #readPage(read: Read, cursor: RetainedCursor): void {
    const found: RetainedEntry[] = []
    let [steps, byteCount] = [0, 0]
    const resume = (): void => {
      while (byteCount < FRAME_BYTES && !cursor.isDone) {
        if (steps++ >= FREE_STEPS && !this.#context.replica.budget.take(resume)) return
        const message = cursor.next()
        // This member's `$SYS` statistics have no stamp.
        if (message?.stamp === undefined) continue
        const entry = message as RetainedEntry
        found.push(entry)
        byteCount += ENTRY_BYTES + entry.topic.length + (entry.properties?.length ?? 0)
        if (this.#isInline(entry)) byteCount += payloadBytesOf(entry)
      }
      this.#sendPage(read, found, cursor.isDone)
    }
    resume()
  }

  #sendPage({ cursor, request }: Read, found: readonly RetainedEntry[], isLast: boolean): void {
    const { replica, timeline } = this.#context
    const wholes: RetainedEntry[] = []
    let pending = found.length + 1
    const take = (whole?: RetainedEntry): void => {
      if (whole !== undefined) wholes.push(whole)
      if (--pending > 0 || !this.#cursors.has(cursor)) return
      if (isLast) this.closeCursor(cursor)
      this.flush()
      const entries = wholes
        .filter(({ expiresAtMs = Infinity }) => expiresAtMs > timeline.now())
        .map(entry => encodeEntry(this.#context, entry))
      this.#link.send({ type: 'found', cursor, request, isLast, entries })
    }
    for (const entry of found) {
      if (!this.#isInline(entry)) take(entry)
      else replica.complete(entry.topic, whole => take(whole as RetainedEntry | undefined), !isLast)
    }
    take()
  }

  /** The reader fetches the other payloads from their holders. */
  #isInline(entry: RetainedEntry): boolean {
    return !isAbsent(entry) && !this.#context.placement.isLarge(entry)
  }
}
