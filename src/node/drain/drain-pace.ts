/**
 * Decides how many offline sessions a draining node offers at once, and to which member.
 *
 * Every member that takes sessions broadcasts route updates to all others. Consecutive sessions therefore go to the same member: one large
 * update costs the cluster far less than a small one from each. The window shrinks while the node has more urgent work or slow targets.
 */
import type { NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'

/** The lowest limit on session offers in flight; above 0, so that a drain ends even on a node that stays busy. */
const WINDOW_MIN = 4
const WINDOW_STEP = 16
/** A member's next run of consecutive offers is its share of the remaining sessions divided by this, up to `drainOffersInFlightMax`. */
const RUNS_PER_TARGET = 8

export class DrainPace {
  /** Maximum number of session offers in flight. */
  window = WINDOW_STEP
  /** Number of consecutive sessions offered to one member. In each round, every member gets one such run. */
  #runLength = 0
  #offeredInRound = 0
  #answers = 0

  /** Halves the window if `isBusy` (event loop delay, slow targets, or clients waiting for sessions), else grows it. Call periodically. */
  adjust(isBusy: boolean): void {
    this.window = isBusy
      ? Math.max(WINDOW_MIN, this.window >> 1)
      : Math.min(limits.drainOffersInFlightMax, this.window + Math.min(WINDOW_STEP, this.#answers))
    this.#answers = 0
  }

  /** Call when an offer ends, even if it failed. `adjust` grows the window by at most the number of these calls, to follow the targets. */
  noteAnswer(): void {
    this.#answers++
  }

  /** Returns the member to offer the next session to. `targets` must not be empty. */
  nextTarget(targets: readonly NodeId[], sessionsLeft: number): NodeId {
    if (this.#offeredInRound >= this.#runLength * targets.length) {
      const evenRun = Math.floor(sessionsLeft / (targets.length * RUNS_PER_TARGET))
      this.#runLength = Math.max(1, Math.min(limits.drainOffersInFlightMax, evenRun))
      this.#offeredInRound = 0
    }
    return targets[Math.floor(this.#offeredInRound++ / this.#runLength)] as NodeId
  }
}
