/**
 * A node's persistent monotonic time, used for session and message expiry, will delays and tombstones.
 *
 * It starts at Unix time but counts elapsed time, so setting the wall clock in either direction has no effect. After a
 * restart it resumes from disk and trusts the wall clock, within bounds, for the downtime. Its timestamps are
 * meaningless to other nodes: peers are sent intervals, and records that need an absolute time use the cluster time.
 *
 * Time spent in system suspend counts if the OS reports it (`Clock.suspendedMs`). Any other forward jump of the wall
 * clock is treated as a clock change, because expiring a session early loses data and expiring it late does not.
 */
import type { Clock, Timer } from './ports/clock.ts'
import type { TimelineMemory } from './ports/storage/timeline-memory.ts'

/** Cap on elapsed time inferred from a wall clock alone. A larger gap may mean the clock was wrong earlier. */
export const WALL_CLOCK_GAP_MS_MAX = 30 * 24 * 3_600_000
export const SAVE_INTERVAL_MS = 60_000
/** Interval between checks of the wall clock. A node that crashes within it after a clock change takes the change for downtime. */
const CHECK_INTERVAL_MS = 250
/** Shorter reported suspends are measurement noise. */
const SUSPEND_MS_MIN = 100
/** A wall clock that deviates from its expected value by more than this is considered to have been set. */
const CLOCK_JUMP_MS_MIN = 1000
/** A smaller change of the wall clock's distance from the cluster time waits for the next regular save. */
const SKEW_CHANGE_MS_MIN = 200

export class Timeline {
  readonly #clock: Clock
  readonly #clockAheadMs: () => number | undefined
  #offsetMs = 0
  #suspendedMs: number
  /** Wall clock minus monotonic clock at the last check for a suspend. */
  #wallLeadMs: number
  /** Downtime before this incarnation in ms, according to the wall clock; 0 if unknown. */
  downtimeMs = 0
  #memory: TimelineMemory | undefined
  /** Lower bound for saved wall times: the one saved before the restart. An earlier reading means an unset clock. */
  #wallMinMs = -Infinity
  #savedAtMs = 0
  #savedWallMs = 0
  #savedAheadMs: number | undefined
  /** When the previous incarnation last saved its time: on this timeline, and in cluster time if it knew that. */
  #stopped: { readonly atMs: number; readonly clusterMs?: number | undefined }
  #timer: Timer | undefined

  /** `clockAheadMs` returns how far the wall clock is ahead of the cluster time, if that is known. */
  constructor(clock: Clock, clockAheadMs: () => number | undefined = () => undefined) {
    this.#clock = clock
    this.#clockAheadMs = clockAheadMs
    this.#suspendedMs = clock.suspendedMs()
    this.#wallLeadMs = clock.wallNow() - clock.now()
    this.#moveTo(clock.wallNow())
    this.#stopped = { atMs: this.now() }
  }

  /** Returns the current time in whole ms. Never decreases. */
  now(): number {
    const nowMs = this.#clock.now()
    // A deadline that was set just after a suspend, but before the suspend is counted, would pass early by its whole length.
    if (Math.abs(this.#clock.wallNow() - nowMs - this.#wallLeadMs) >= SUSPEND_MS_MIN) this.#countSuspend()
    return Math.floor(nowMs) + this.#offsetMs
  }

  /** Estimates the cluster time at which the previous incarnation last saved its time. */
  get stoppedAtWallMs(): number {
    return this.#stopped.clusterMs ?? this.wallAt(this.#stopped.atMs)
  }

  /** How far the wall clock was last known to be ahead of the cluster time, possibly by the previous incarnation; 0 if unknown. */
  get savedClockAheadMs(): number {
    return this.#savedAheadMs ?? 0
  }

  /** Resumes from the saved `TimelineMark` and starts saving to `memory`. Call before any timestamp is read or issued. */
  async resume(memory: TimelineMemory): Promise<void> {
    const mark = await memory.load()
    if (mark !== undefined) {
      this.downtimeMs = Math.max(0, this.#clock.wallNow() - mark.wallMs)
      this.#moveTo(mark.atMs + Math.min(this.downtimeMs, WALL_CLOCK_GAP_MS_MAX))
      this.#wallMinMs = mark.wallMs
      if (mark.clusterMs !== undefined) this.#savedAheadMs = mark.wallMs - mark.clusterMs
      const [nowMs, wallMs] = [this.now(), this.#clock.wallNow()]
      this.#stopped = {
        // If the saved wall clock was ahead, the downtime is unknown, and the timeline itself is the better estimate of the wall clock.
        atMs: nowMs - (mark.wallMs > wallMs ? Math.max(0, wallMs - nowMs) : this.downtimeMs),
        clusterMs: mark.clusterMs,
      }
    }
    this.#memory = memory
    this.#save()
    this.#timer = this.#clock.repeat(CHECK_INTERVAL_MS, () => this.#check())
  }

  /** Saves the timeline once more if a save is due, and stops the timer. Call while the `TimelineMemory` is still writable. */
  stop(): void {
    if (this.#memory !== undefined) this.#check()
    this.#timer?.cancel()
  }

  /** Converts a timeline timestamp to cluster time, for display and for records that other nodes read. */
  wallAt(atMs: number): number {
    return this.#clusterNow() + atMs - this.now()
  }

  /** Converts a past cluster time from any node to the timeline, clamping its age to [0, `WALL_CLOCK_GAP_MS_MAX`]. */
  pastAt(wallMs: number): number {
    return this.now() - Math.min(Math.max(0, this.#clusterNow() - wallMs), WALL_CLOCK_GAP_MS_MAX)
  }

  #clusterNow(): number {
    return this.#clock.wallNow() - (this.#clockAheadMs() ?? 0)
  }

  #moveTo(atMs: number): void {
    this.#offsetMs = Math.floor(atMs) - Math.floor(this.#clock.now())
  }

  #countSuspend(): void {
    this.#wallLeadMs = this.#clock.wallNow() - this.#clock.now()
    const sleptMs = this.#clock.suspendedMs() - this.#suspendedMs
    if (sleptMs < SUSPEND_MS_MIN) return
    this.#suspendedMs += sleptMs
    this.#offsetMs += sleptMs
  }

  #check(): void {
    this.#countSuspend()
    const passedMs = this.now() - this.#savedAtMs
    const jumpMs = this.#clock.wallNow() - this.#savedWallMs - passedMs
    const aheadMs = this.#clockAheadMs()
    const hasNewSkew =
      aheadMs !== undefined && Math.abs(aheadMs - (this.#savedAheadMs ?? Infinity)) > SKEW_CHANGE_MS_MIN
    if (passedMs >= SAVE_INTERVAL_MS || Math.abs(jumpMs) > CLOCK_JUMP_MS_MIN || hasNewSkew) this.#save()
  }

  /** Saves a `TimelineMark`. Also called after a wall clock jump, so that a restart does not mistake the jump for downtime. */
  #save(): void {
    this.#savedAtMs = this.now()
    this.#savedWallMs = this.#clock.wallNow()
    this.#savedAheadMs = this.#clockAheadMs() ?? this.#savedAheadMs
    this.#memory?.save({
      atMs: this.#savedAtMs,
      wallMs: Math.max(this.#savedWallMs, this.#wallMinMs),
      ...(this.#savedAheadMs !== undefined && { clusterMs: this.#savedWallMs - this.#savedAheadMs }),
    })
  }
}
