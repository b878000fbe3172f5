import { limits } from '../../core/limits.ts'
import type { Clock } from '../../core/ports/clock.ts'
import { RateLimit } from '../../core/rate-limit.ts'
import type { MemberInterest } from '../member-interest.ts'

/** Allowance for a round trip and scheduling, beyond the time for which an acknowledgement may be batched. */
const ROUND_TRIP_MS = 20
/** The burst of repeats, in seconds of the cluster's rate. One lost packet delays every delta behind it. */
const BURST_SECONDS = 2

/**
 * Gives a streamed delta a second path. A lost packet stalls a link for TCP's retransmission timeout of 200 ms, but gossip reaches the
 * member through its other peers. The repeats of all members together stay within the rate that gossip may carry.
 */
export class LateDeltas {
  readonly #clock: Clock
  /** Each repeat takes one token per member, which divides the cluster's rate among the members. */
  readonly #budget: RateLimit
  /** The last late delta that was not repeated. A repeat that overtook it would leave a gap, and the member would start a repair. */
  #skippedSequence = -1

  constructor(clock: Clock) {
    const perSecond = limits.gossipMessagesPerSecondMax
    this.#clock = clock
    this.#budget = new RateLimit(clock, perSecond, BURST_SECONDS * perSecond)
  }

  /**
   * Calls `repeat` if some of `members` are late in acknowledging `sequence`. If most are, the cause is load, and a repeat would add to it.
   */
  watch(sequence: number, members: readonly MemberInterest[], batchingMs: number, repeat: () => void): void {
    this.#clock.schedule(batchingMs + ROUND_TRIP_MS, () => {
      const late = members.filter(member => member.hasConfirmed && !member.hasApplied(sequence))
      if (late.length === 0) return
      const mayHelp =
        late.length <= members.length / 2 && late.every(member => member.hasApplied(this.#skippedSequence))
      if (mayHelp && this.#budget.take(members.length + 1)) repeat()
      else this.#skippedSequence = sequence
    })
  }
}
