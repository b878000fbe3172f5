import { limits } from '../../../core/limits.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { ReconnectTracker } from './reconnect-tracker.ts'

/** Without a timeout, a stop waits this long for a drain in which no client moves. */
export const BASE_TIMEOUT_MS = 30_000
/** Without a timeout, a stop may wait this long for an in-sync replica before its drain. It counts towards `limits.stopDrainMsMax`. */
export const REPLICA_WAIT_MS = 15_000
/** Time left for offline sessions and pending forwards after the last client has moved. */
const FINISH_MS = 15_000

/** The end of a stop's wait for its drain: a fixed timeout, or one that is extended while clients move. Times are monotonic. */
export class DrainDeadline {
  /** The time by which all clients must be disconnected, even if the cluster cannot take them that fast. */
  readonly disconnectByMs: number
  readonly #clock: Clock
  readonly #reconnects: ReconnectTracker
  readonly #earliestMs: number
  readonly #latestMs: number
  #timer: Timer | undefined

  constructor(clock: Clock, reconnects: ReconnectTracker, timeoutMs: number | undefined) {
    const longestMs = timeoutMs ?? limits.stopDrainMsMax - REPLICA_WAIT_MS
    this.#clock = clock
    this.#reconnects = reconnects
    this.#earliestMs = clock.now() + (timeoutMs ?? BASE_TIMEOUT_MS)
    this.#latestMs = clock.now() + longestMs
    this.disconnectByMs = this.#latestMs - Math.min(FINISH_MS, longestMs / 2)
  }

  /** An upper bound, which is reached only if clients keep moving. */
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
    return Math.min(this.#latestMs, Math.max(this.#earliestMs, this.#reconnects.activeAtMs + FINISH_MS))
  }
}
