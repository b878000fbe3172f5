/**
 * Divides the free disk space among the backlogs of sessions, durable queues and outboxes (PROTOCOL 1.17).
 *
 * A backlog may grow while it is smaller than a fraction of the space that is still spare. Its own growth uses up that space, so every
 * backlog leaves room for the next, without any ordering or eviction. A limit that falls below a backlog's size deletes nothing.
 *
 * Backlogs enforce their limits themselves. This class watches only the large ones, to estimate when they will be full, and to decide when
 * the pause of their publishers turns into a refusal.
 */
import type { Clock, Timer } from './ports/clock.ts'

/** Stored messages that wait for one client, queue partition or member. */
export interface Backlog {
  /** Names the backlog for an operator, as in `the queue orders`. */
  readonly backlogName: string
  /** 0 once the backlog no longer exists. */
  readonly backlogBytes: number
  /** The size from which the backlog refuses or misses messages for lack of disk space; Infinity if another limit or trimming applies. */
  readonly shareBytes: number
  /** True while messages move between its parts on different members, which says nothing about its growth. */
  readonly isMigrating?: boolean
  /** Present if the backlog pauses its publishers at its share. Called when that pause is over, also if they are refused from now on. */
  releasePublishers?(): void
}

/** The size up to which each kind of backlog may grow, however little space is spare. A full node refuses messages below it. */
export interface BacklogFloors {
  readonly sessionBytes: number
  readonly queueBytes: number
  readonly outboxBytes: number
}

export const BACKLOG_FLOORS: BacklogFloors = {
  sessionBytes: 16 * 1024 * 1024,
  queueBytes: 1024 * 1024 * 1024,
  outboxBytes: 256 * 1024 * 1024,
}

export interface BacklogForecast {
  readonly backlog: Backlog
  /** The size relative to the share; 1 or more if the backlog is full. */
  readonly fillRatio: number
  /** The time until the backlog is full at its recent growth; Infinity if it is not growing, or has not been watched yet. */
  readonly leftMs: number
  /** How long the backlog has been large. */
  readonly watchedMs: number
}

interface Watch {
  /** The distance to the share at the last check. */
  gapBytes: number
  /** How much of that distance was closed in `recentMs`. Both decay, so that they describe about the last minute. */
  closedBytes: number
  recentMs: number
  watchedMs: number
  /** How long the backlog has been full without interruption. */
  fullMs: number
}

/** With room for its failover set aside, a single backlog stops at a fifth of an empty disk. */
const SPARE_SPACE_FRACTION = 1 / 3
/** How long the publishers of a full queue or outbox wait for it to shrink, before they are refused. */
export const PAUSE_AT_SHARE_MS = 5000
const CHECK_INTERVAL_MS = 1000
const DECAY_PER_CHECK = 1 - CHECK_INTERVAL_MS / 60_000

export class DiskShare {
  /** The free space of this member and of its replica hosts that backlogs may use. `SpareSpace` keeps it current. */
  spareBytes = Infinity
  /** Limits the floors above that of a session, so that one queue or outbox cannot fill a small disk. `SpareSpace` keeps it current. */
  floorBytesMax = Infinity
  /** True while `refuses` holds for any backlog. */
  isRefusing = false
  /** Backlogs call `watch` from this size on. */
  readonly largeBytes: number
  readonly floors: BacklogFloors
  readonly #clock: Clock
  readonly #watches = new Map<Backlog, Watch>()
  #timer: Timer | undefined

  constructor(clock: Clock, floors = BACKLOG_FLOORS) {
    this.#clock = clock
    this.floors = floors
    this.largeBytes = floors.sessionBytes / 4
  }

  /** Returns the size up to which a backlog with this floor may grow now. */
  bytesMax(floorBytes: number): number {
    const fittingBytes = Math.min(floorBytes, Math.max(this.floors.sessionBytes, this.floorBytesMax))
    return Math.max(fittingBytes, Math.floor(this.spareBytes * SPARE_SPACE_FRACTION))
  }

  /** Call before a large backlog grows, and when one has been loaded. It is watched until it is small again. */
  watch(backlog: Backlog): void {
    const gapBytes = backlog.shareBytes - backlog.backlogBytes
    const watch = this.#watches.get(backlog)
    if (watch === undefined) {
      this.#watches.set(backlog, { gapBytes, closedBytes: 0, recentMs: 0, watchedMs: 0, fullMs: 0 })
      this.#timer ??= this.#clock.repeat(CHECK_INTERVAL_MS, () => this.#check())
    } else if (gapBytes > 0) watch.fullMs = 0 // a consumer is making room, although every check may find the backlog full
  }

  /** True if new messages for the backlog must be refused, because pausing its publishers has made no room. */
  refuses(backlog: Backlog): boolean {
    return this.isRefusing && (this.#watches.get(backlog)?.fullMs ?? 0) > PAUSE_AT_SHARE_MS
  }

  get largestBytes(): number {
    return this.#watches.keys().reduce((largest, { backlogBytes }) => Math.max(largest, backlogBytes), 0)
  }

  /** Returns a forecast for each large backlog that is limited by its share. */
  forecasts(): BacklogForecast[] {
    return [...this.#watches].flatMap(([backlog, { closedBytes, recentMs, watchedMs }]) => {
      const { backlogBytes, shareBytes } = backlog
      if (shareBytes === Infinity) return []
      const gapBytes = Math.max(0, shareBytes - backlogBytes)
      const leftMs = gapBytes === 0 ? 0 : closedBytes > 0 ? (gapBytes * recentMs) / closedBytes : Infinity
      return { backlog, fillRatio: backlogBytes / shareBytes, leftMs, watchedMs }
    })
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  #check(): void {
    const released: Backlog[] = []
    this.isRefusing = false
    for (const [backlog, watch] of this.#watches) {
      const gapBytes = backlog.shareBytes - backlog.backlogBytes
      const closedBytes = watch.gapBytes - gapBytes
      watch.closedBytes = Number.isFinite(closedBytes) ? watch.closedBytes * DECAY_PER_CHECK + closedBytes : 0
      watch.recentMs = watch.recentMs * DECAY_PER_CHECK + CHECK_INTERVAL_MS
      if (backlog.isMigrating === true) watch.closedBytes = watch.recentMs = 0
      watch.watchedMs += CHECK_INTERVAL_MS
      watch.gapBytes = gapBytes
      if (backlog.backlogBytes < this.largeBytes) this.#watches.delete(backlog)
      if (backlog.releasePublishers === undefined) continue
      watch.fullMs = gapBytes > 0 ? 0 : watch.fullMs + CHECK_INTERVAL_MS
      if (watch.fullMs > PAUSE_AT_SHARE_MS) this.isRefusing = true
      if (watch.fullMs === 0 || watch.fullMs > PAUSE_AT_SHARE_MS) released.push(backlog)
    }
    if (this.#watches.size === 0) this.stop()
    // A released publisher continues at once, so `isRefusing` must be complete first.
    for (const backlog of released) backlog.releasePublishers?.()
  }
}
