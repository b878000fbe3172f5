/**
 * A source's state for one reader: its cursors, and the changes to report to it.
 *
 * Invariant: a change is reported before any page that was completed after it, so a page never hides a change from older subscriptions.
 */
import { pause } from '../../../core/backoff.ts'
import { limits } from '../../../core/limits.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { RetainedCursor, RetainedEntry } from '../../../core/ports/retained.ts'
import { isAbsent, isErasure, payloadBytesOf } from '../../../core/retained/retained-entry.ts'
import type { EncodedEntry, SharingFrame } from '../../wire/retained-frame-codec.ts'
import { encodeEntry } from '../entry-frames.ts'
import type { RetainedLink } from '../retained-links.ts'
import { FRAME_BYTES, type SharingContext } from './sharing-context.ts'

type Read = Extract<SharingFrame, { type: 'read' }>

/** Changes are collected for this long. The reader has usually received the forward by then, and ignores the report. */
const REPORT_DELAY_MS = 100
/** Estimated bytes of an entry in a frame, apart from its topic, properties and payload. */
const ENTRY_BYTES = 50
/** Steps of a read that are not taken from the scan budget, so that a narrow subscription never waits for wide ones. */
const FREE_STEPS = 16
/** Entries that `catchUp` passes over before it yields to the event loop. */
const ENTRIES_PER_TURN = 20_000

export class AttachedReader {
  /** Until this time, the reader may have subscriptions that this member does not know, so it gets all changes. */
  unconfirmedUntilMs = -Infinity
  readonly #context: SharingContext
  readonly #link: RetainedLink
  readonly #cursors = new Map<number, RetainedCursor>()
  readonly #changes = new Map<string, EncodedEntry>()
  #changedBytes = 0
  #timer: Timer | undefined
  #lastRequest = 0
  /** The requests that wait for `catchUp`; undefined unless that is running. */
  #postponed: (() => void)[] | undefined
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

  /** Reports the entries stamped since this wall clock time that match the reader's interest. */
  async catchUp(sinceMs: number): Promise<void> {
    const { replica, clock, interestedIn } = this.#context
    const postponed: (() => void)[] = (this.#postponed = [])
    const bucketsPerTurn = Math.ceil((replica.bucketCount * ENTRIES_PER_TURN) / (replica.entryCount + 1))
    for (let bucket = 0; bucket < replica.bucketCount;) {
      const reads: Promise<void>[] = []
      const isCongested = this.#link.pump.heldBytes > 0
      const end = isCongested ? bucket : Math.min(bucket + bucketsPerTurn, replica.bucketCount)
      for (; bucket < end; bucket++)
        for (const topic of replica.topicsOf(bucket, { sinceMs })) {
          const entry = replica.entryOf(topic)
          if (entry !== undefined && !isErasure(entry) && interestedIn(entry).includes(this.#link.nodeId))
            reads.push(this.#reportStored(entry))
        }
      await Promise.all([...reads, pause(clock, 1)])
      if (this.#isClosed) return
    }
    this.#postponed = undefined
    for (const task of postponed) task()
  }

  async #reportStored(entry: RetainedEntry): Promise<void> {
    const { replica, placement } = this.#context
    const whole = placement.isLarge(entry)
      ? entry
      : await new Promise<RetainedEntry | undefined>(resolve => replica.read(entry, resolve))
    if (whole !== undefined && !this.#isClosed && replica.isCurrent(entry))
      this.report(entry.topic, encodeEntry(this.#context, whole))
  }

  get isCatchingUp(): boolean {
    return this.#postponed !== undefined
  }

  whenCaughtUp(task: () => void): void {
    if (this.#postponed === undefined) task()
    else this.#postponed.push(task)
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

  read(read: Read): void {
    this.flush()
    this.#lastRequest = read.request
    if (read.isUnconfirmed) this.unconfirmedUntilMs = this.#context.clock.now() + limits.retainedUnconfirmedMs
    this.#readPage(read, this.#cursorOf(read))
  }

  skip(frame: Extract<SharingFrame, { type: 'skip' }>): void {
    const cursor = this.#cursorOf(frame)
    for (const topic of frame.topics) cursor.skip(topic)
  }

  closeCursor(id: number): void {
    this.#cursors.get(id)?.close()
    this.#cursors.delete(id)
  }

  #cursorOf({ cursor: id, filter }: Pick<Read, 'cursor' | 'filter'>): RetainedCursor {
    const cursor = this.#cursors.get(id) ?? this.#context.replica.cursor(filter)
    this.#cursors.set(id, cursor)
    return cursor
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
