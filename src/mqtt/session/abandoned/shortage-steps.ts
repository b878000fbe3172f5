/**
 * Decides when, and how many, abandoned sessions end during one kind of shortage.
 *
 * The space that a session frees is unknown, and shows only after a garbage collection or compaction. Sessions therefore end in steps, with
 * a wait for the effect of each. The steps start small and grow by half, so that they overtake any inflow and overshoot by at most half.
 */
import type { Session } from '../session.ts'
import type { OldestSessions } from './oldest-sessions.ts'

/** The first step ends this fraction of the abandoned sessions. */
const FIRST_FRACTION = 0.01

export interface Shortage {
  /** How long the shortage must have lasted before the first step, so that a spike ends no session. */
  readonly confirmMs: number
  /** How long the effect of a step takes to show. */
  readonly settleMs: number
  /** How many sessions must end at least, if that is known. */
  readonly countMin?: number
  readonly sparesMessages?: boolean
}

export class ShortageSteps {
  #sinceMs: number | undefined
  #steppedAtMs = -Infinity
  /** The sessions that the current shortage has ended. */
  #ended = { empty: 0, withMessages: 0 }
  /** True if the previous step has ended all empty sessions. Others may have become abandoned since. */
  #hadNoEmptyLeft = false

  /** Call every second, with undefined while there is no shortage. Returns true if a step is due. */
  isDue(shortage: Shortage | undefined, nowMs: number): boolean {
    if (shortage === undefined) {
      this.#sinceMs = undefined
      return false
    }
    if (this.#sinceMs === undefined) {
      this.#sinceMs = nowMs
      this.#ended = { empty: 0, withMessages: 0 }
      this.#hadNoEmptyLeft = false
    }
    return nowMs - this.#sinceMs >= shortage.confirmMs && nowMs - this.#steppedAtMs >= shortage.settleMs
  }

  /** Returns the sessions that the next step ends, in order. Call `stepped` when they have ended. */
  choose({ empty, withMessages }: OldestSessions, { countMin = 0, sparesMessages }: Shortage): Session[] {
    const ended = this.#ended
    const chosen = empty.first(Math.max(countMin, stepSize(empty.count, ended.empty)))
    ended.empty += chosen.length
    const hasNoEmptyLeft = chosen.length === empty.count
    const wereEmptyTooFew = hasNoEmptyLeft && (this.#hadNoEmptyLeft || chosen.length === 0)
    this.#hadNoEmptyLeft = hasNoEmptyLeft
    if (!wereEmptyTooFew || sparesMessages === true) return chosen
    const others = withMessages.first(
      Math.max(countMin - chosen.length, stepSize(withMessages.count, ended.withMessages)),
    )
    ended.withMessages += others.length
    return chosen.concat(others)
  }

  stepped(nowMs: number): void {
    this.#steppedAtMs = nowMs
  }
}

function stepSize(abandonedCount: number, endedCount: number): number {
  return Math.ceil(Math.max(abandonedCount * FIRST_FRACTION, endedCount / 2))
}
