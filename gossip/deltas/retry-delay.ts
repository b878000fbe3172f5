import type { Clock } from '../../core/ports/clock.ts'
import { RELAY_RETRY_MS } from '../relay/machine-relay.ts'

/** A member that waits much longer for a delta requests a repair after the next digest. */
export const RETRY_MS_MAX = 750
const ROUND_TRIPS = 3
/** The mean round trip covers about this many batches. */
const BATCHES = 8
const REMEMBERED_MS = 5000

/**
 * Chooses when a relayed delta is repeated on the direct links. Under overload every member responds late, and repeating each delta to
 * each worker would add to the load.
 */
export class RetryDelay {
  readonly #clock: Clock
  /** By the last sequence of each recent batch, earliest first. */
  readonly #sentAtMs = new Map<number, number>()
  #roundTripMs = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get ms(): number {
    return Math.min(RETRY_MS_MAX, Math.max(RELAY_RETRY_MS, ROUND_TRIPS * this.#roundTripMs))
  }

  sent(lastSequence: number): void {
    const nowMs = this.#clock.now()
    for (const [sequence, sentAtMs] of this.#sentAtMs) {
      if (nowMs - sentAtMs < REMEMBERED_MS) break
      this.#sentAtMs.delete(sequence)
    }
    this.#sentAtMs.set(lastSequence, nowMs)
  }

  /** Call for each relayed acknowledgement. */
  acknowledged(sequence: number, peerCount: number): void {
    const sentAtMs = this.#sentAtMs.get(sequence)
    if (sentAtMs === undefined) return
    const sampleMs = Math.min(RETRY_MS_MAX, this.#clock.now() - sentAtMs)
    this.#roundTripMs += (sampleMs - this.#roundTripMs) / (BATCHES * peerCount)
  }
}
