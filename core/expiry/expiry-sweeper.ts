/**
 * Removes expired messages from backlogs in the background, wherever in the backlog they are (PROTOCOL 1.19).
 *
 * Each backlog with expiring messages has an `ExpiryIndex`, and only the blocks that it reports as due are read. The backlogs take turns,
 * one page at a time. A full backlog goes first, and may exceed its limits until its expired messages are gone (`isMakingRoom`).
 */
import { pause } from '../backoff.ts'
import { runSlice } from '../collections/run-slice.ts'
import { errorMessage } from '../errors.ts'
import { limits } from '../limits.ts'
import { ThrottledLog } from '../logging/throttled-log.ts'
import type { ClockAndLogger } from '../ports/base-ports.ts'
import type { Timer } from '../ports/clock.ts'
import type { Timeline } from '../timeline.ts'
import { ExpiryIndex, type TakenBlock } from './expiry-index.ts'

const CHECK_INTERVAL_MS = 1000
/** The indexes are examined at least this often, to free those whose messages have been delivered. */
const SCAN_INTERVAL_MS_MAX = 60_000
/** With many backlogs they are examined less often than every second, so that it takes about a hundredth of the time. */
const SCAN_INTERVAL_MS_PER_BACKLOG = 0.02
const SCANNED_PER_ROUND = 5000
const BACKLOGS_PER_ROUND = 16
const PAGE_MESSAGES = 256
/** Reading and deleting a message takes about as long, so the sweep leaves half of the time to other work. */
const PAUSE_MS_PER_MESSAGE = 0.02
const PAUSE_MS_MIN = 2
const RETRY_MS = 60_000

export interface ExpiringMessage {
  readonly position: number
  readonly expiresAtMs: number | undefined
}

/** How the sweeper reads and changes one kind of backlog. */
export interface BacklogAccess<Backlog, Message extends ExpiringMessage> {
  /** False while no message may be removed from the backlog. */
  maySweep(backlog: Backlog): boolean
  /** Returns the first position of a message from `start` on, or Infinity. */
  firstFrom(backlog: Backlog, start: number): number
  /** Returns up to `max` committed messages from `start` on, in order. They may have left the backlog meanwhile. */
  read(backlog: Backlog, start: number, max: number): Promise<readonly Message[]>
  /** Removes these messages, except those that have left or must still be sent. */
  drop(backlog: Backlog, expired: readonly Message[]): void
}

interface SweeperPorts extends ClockAndLogger {
  readonly timeline: Pick<Timeline, 'now'>
  readonly journal: { readonly appended: number; readonly committed: number; readonly isBacklogged: boolean }
}

/** The reading of one block. */
interface Sweep {
  readonly block: TakenBlock
  next: number
  /** The journal sequence that commits the block's messages. */
  readonly sequence: number
  /** The positions that have got another message since the sweep began, for which a read may return the former one. */
  readonly rewritten: Set<number>
}

interface Tracked<Backlog> {
  readonly backlog: Backlog
  readonly index: ExpiryIndex
  /** The journal sequence that commits all messages in `index`. */
  sequence: number
  sweep: Sweep | undefined
}

/** Returns how many messages a backlog with this limit may have while it `isMakingRoom`. */
export function messagesMaxWithExpired(messagesMax: number): number {
  return messagesMax + Math.min(messagesMax, limits.sessionExcessMessagesMax)
}

/** Like `messagesMaxWithExpired`, for bytes. */
export function bytesMaxWithExpired(bytesMax: number): number {
  return bytesMax + Math.min(bytesMax, limits.sessionExcessBytesMax)
}

export class ExpirySweeper<Backlog, Message extends ExpiringMessage> {
  readonly #ports: SweeperPorts
  readonly #access: BacklogAccess<Backlog, Message>
  readonly #tracked = new Map<Backlog, Tracked<Backlog>>()
  /** The backlogs that wait for their turn. `#urgent` has the full ones. */
  readonly #due = new Set<Tracked<Backlog>>()
  readonly #urgent = new Set<Tracked<Backlog>>()
  readonly #failures: ThrottledLog
  #scan: Iterator<Tracked<Backlog>, undefined> | undefined
  #scannedAtMs = -Infinity
  #nextScanMs = Infinity
  #timer: Timer | undefined
  #isWorking = false

  constructor(ports: SweeperPorts, access: BacklogAccess<Backlog, Message>) {
    this.#ports = ports
    this.#access = access
    this.#failures = new ThrottledLog(ports.clock, (error, count) =>
      ports.logger.warn('could not read a backlog to remove its expired messages; retrying in a minute', {
        event: 'backlog.expiry-failed',
        error,
        count,
      }),
    )
  }

  /** Call once the store may be written. */
  start(): void {
    this.#timer ??= this.#ports.clock.repeat(CHECK_INTERVAL_MS, () => this.#check())
  }

  /** Must be called before the store is closed. */
  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /** Call after a message was added. One that never expires may be omitted if its position has never been used. */
  add(backlog: Backlog, position: number, expiresAtMs: number | undefined): void {
    let tracked = this.#tracked.get(backlog)
    if (tracked === undefined) {
      if (expiresAtMs === undefined) return
      tracked = this.#track(backlog, new ExpiryIndex())
    }
    tracked.sequence = this.#ports.journal.appended
    const { sweep } = tracked
    if (sweep !== undefined && position >= sweep.next && position < sweep.block.end)
      sweep.rewritten.add(position)
    if (expiresAtMs === undefined) return
    tracked.index.add(position, expiresAtMs)
    this.#scanBy(expiresAtMs)
  }

  /** Takes over the index of a backlog that was loaded from disk. Call before `add`. */
  restore(backlog: Backlog, index: ExpiryIndex): void {
    this.#track(backlog, index)
    this.#scanBy(index.earliestMs)
  }

  /** Returns the backlog's index, for another that takes over its messages, and forgets the backlog. */
  release(backlog: Backlog): ExpiryIndex | undefined {
    const { index, sweep } = this.#tracked.get(backlog) ?? {}
    if (sweep !== undefined) index?.add(sweep.next, this.#ports.timeline.now())
    this.forget(backlog)
    return index
  }

  /** Call when a backlog has ended. */
  forget(backlog: Backlog): void {
    const tracked = this.#tracked.get(backlog)
    if (tracked === undefined) return
    this.#tracked.delete(backlog)
    this.#due.delete(tracked)
    this.#urgent.delete(tracked)
  }

  /** Call for a full backlog. Returns true if it may still hold expired messages, which are then removed without delay. */
  isMakingRoom(backlog: Backlog): boolean {
    const tracked = this.#tracked.get(backlog)
    if (tracked === undefined) return false
    if (tracked.sweep === undefined && tracked.index.earliestMs > this.#ports.timeline.now()) return false
    this.#due.delete(tracked)
    this.#urgent.add(tracked)
    this.#startWork()
    return true
  }

  /** Returns the `Timeline` time before which `isMakingRoom` is false, unless a message is added. */
  firstExpiryMs(backlog: Backlog): number {
    const tracked = this.#tracked.get(backlog)
    if (tracked === undefined) return Infinity
    return tracked.sweep === undefined ? tracked.index.earliestMs : -Infinity
  }

  #track(backlog: Backlog, index: ExpiryIndex): Tracked<Backlog> {
    const tracked = { backlog, index, sequence: 0, sweep: undefined }
    this.#tracked.set(backlog, tracked)
    return tracked
  }

  #scanBy(dueMs: number): void {
    if (dueMs < this.#nextScanMs) this.#nextScanMs = dueMs
  }

  #check(): void {
    if (this.#tracked.size === 0) return
    const nowMs = this.#ports.timeline.now()
    const sinceScanMs = nowMs - this.#scannedAtMs
    const isDue = nowMs >= this.#nextScanMs || sinceScanMs >= SCAN_INTERVAL_MS_MAX
    if (
      isDue &&
      this.#scan === undefined &&
      sinceScanMs >= this.#tracked.size * SCAN_INTERVAL_MS_PER_BACKLOG
    ) {
      this.#scan = this.#tracked.values()
      this.#scannedAtMs = nowMs
      this.#nextScanMs = Infinity
    }
    this.#startWork()
  }

  get #hasWork(): boolean {
    return this.#timer !== undefined && (this.#scan !== undefined || this.#urgent.size + this.#due.size > 0)
  }

  /** The work is deferred, because the caller may be in the middle of changing a backlog. */
  #startWork(): void {
    if (this.#isWorking || !this.#hasWork) return
    this.#isWorking = true
    this.#ports.clock.defer(() => void this.#work())
  }

  async #work(): Promise<void> {
    const { clock, journal } = this.#ports
    while (this.#hasWork) {
      if (this.#scan !== undefined && runSlice(this.#scan, SCANNED_PER_ROUND, one => this.#examine(one)))
        this.#scan = undefined
      const isUrgent = this.#urgent.size > 0
      const round = this.#urgent.values().take(BACKLOGS_PER_ROUND).toArray()
      // The deletions would wait in memory.
      if (!journal.isBacklogged) round.push(...this.#due.values().take(BACKLOGS_PER_ROUND - round.length))
      const counts = await Promise.all(round.map(tracked => this.#takeTurn(tracked)))
      const readCount = counts.reduce((sum, count) => sum + count, 0)
      await pause(clock, PAUSE_MS_MIN + (isUrgent ? 0 : readCount * PAUSE_MS_PER_MESSAGE))
    }
    this.#isWorking = false
  }

  /** Gives the backlog a turn if a block is due, and frees its index if it has no expiring message left. */
  #examine(tracked: Tracked<Backlog>): void {
    const { backlog, index } = tracked
    if (this.#urgent.has(tracked) || this.#due.has(tracked)) return
    index.dropBelow(this.#access.firstFrom(backlog, 0))
    if (index.isEmpty && tracked.sweep === undefined) return this.forget(backlog)
    const dueMs = tracked.sweep === undefined ? index.dueMs : 0
    if (dueMs <= this.#ports.timeline.now() && this.#access.maySweep(backlog)) this.#due.add(tracked)
    else this.#scanBy(dueMs)
  }

  /** Sweeps one page, and puts the backlog at the end of its line unless it is done. Returns the number of messages read. */
  async #takeTurn(tracked: Tracked<Backlog>): Promise<number> {
    const isUrgent = this.#urgent.has(tracked)
    const line = isUrgent ? this.#urgent : this.#due
    line.delete(tracked)
    const sweep = this.#access.maySweep(tracked.backlog) ? this.#sweepOf(tracked, isUrgent) : undefined
    if (sweep === undefined) {
      this.#examine(tracked)
      return 0
    }
    line.add(tracked)
    return sweep.sequence > this.#ports.journal.committed ? 0 : this.#sweepPage(tracked, sweep)
  }

  /** Continues the current block, or begins the next one that is due. Skips the positions without a message. */
  #sweepOf(tracked: Tracked<Backlog>, isUrgent: boolean): Sweep | undefined {
    const { backlog, index, sequence } = tracked
    while (tracked.sweep === undefined) {
      const block = index.take(this.#ports.timeline.now(), isUrgent)
      if (block === undefined) return undefined
      tracked.sweep = { block, next: block.start, sequence, rewritten: new Set() }
      this.#continueFrom(tracked, tracked.sweep, this.#access.firstFrom(backlog, block.start))
    }
    return tracked.sweep
  }

  #continueFrom(tracked: Tracked<Backlog>, sweep: Sweep, position: number): void {
    sweep.next = position
    if (position >= sweep.block.end) tracked.sweep = undefined
  }

  async #sweepPage(tracked: Tracked<Backlog>, sweep: Sweep): Promise<number> {
    const { backlog, index } = tracked
    const { block, rewritten } = sweep
    let page: readonly Message[] = []
    try {
      page = await this.#access.read(backlog, sweep.next, Math.min(PAGE_MESSAGES, block.end - sweep.next))
    } catch (error) {
      if (this.#timer !== undefined) this.#failures.note(errorMessage(error))
      index.add(block.start, this.#ports.timeline.now() + RETRY_MS)
    }
    const isCurrent = this.#timer !== undefined && this.#tracked.get(backlog) === tracked
    if (!isCurrent || !this.#access.maySweep(backlog)) return page.length

    const nowMs = this.#ports.timeline.now()
    const expired: Message[] = []
    for (const message of page) {
      const { position, expiresAtMs } = message
      if (expiresAtMs === undefined || position >= block.end || rewritten.has(position)) continue
      if (expiresAtMs <= nowMs) expired.push(message)
      else index.add(position, expiresAtMs, block)
    }
    const last = page.at(-1)?.position ?? block.end
    this.#continueFrom(tracked, sweep, this.#access.firstFrom(backlog, last + 1))
    if (expired.length > 0) this.#access.drop(backlog, expired)
    return page.length
  }
}
