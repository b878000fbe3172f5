import { limits } from '../../../core/limits.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'

/** Without a timeout, a stop waits this long for a drain in which no client and no backlog moves. */
export const BASE_TIMEOUT_MS = 30_000
/** Without a timeout, a stop may wait this long for an in-sync replica before its drain. It counts towards `limits.stopDrainMsMax`. */
export const REPLICA_WAIT_MS = 15_000
/** Time left for offline sessions and pending forwards after the last client or backlog has moved. */
const FINISH_MS = 15_000

/** The end of a stop's wait for its drain: a fixed timeout, or one that is extended while clients or backlogs move. Times are monotonic. */
export class DrainDeadline {
  /** The time by which all clients must be disconnected, even if the cluster cannot take them that fast. */
  readonly disconnectByMs: number
  readonly #clock: Clock
  readonly #movedAtMs: () => number
  readonly #earliestMs: number
  readonly #latestMs: number
  #timer: Timer | undefined

  /** `movedAtMs` returns the time at which a client or part of a backlog last moved. */
  constructor(clock: Clock, movedAtMs: () => number, timeoutMs: number | undefined) {
    const longestMs = timeoutMs ?? limits.stopDrainMsMax - REPLICA_WAIT_MS
    this.#clock = clock
    this.#movedAtMs = movedAtMs
    this.#earliestMs = clock.now() + (timeoutMs ?? BASE_TIMEOUT_MS)
    this.#latestMs = clock.now() + longestMs
    this.disconnectByMs = this.#latestMs - Math.min(FINISH_MS, longestMs / 2)
  }

  /** An upper bound, which is reached only if clients or backlogs keep moving. */
  get timeLeftMs(): number {
    return Math.max(0, Math.round(this.#latestMs - this.#clock.now()))
  }

  whenPassed(listener: () => void): void {
    const endMs = this.#endMs
    this.#timer = this.#clock.schedule(Math.max(0, endMs - this.#clock.now()), () => {
      if (this.#endMs > endMs) this.whenPassed(listener)
      else listener()
    })
  }

  cancel(): void {
    this.#timer?.cancel()
  }

  get #endMs(): number {
    return Math.min(this.#latestMs, Math.max(this.#earliestMs, this.#movedAtMs() + FINISH_MS))
  }
}
