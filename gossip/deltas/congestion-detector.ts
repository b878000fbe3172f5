import type { Clock } from '../../core/ports/clock.ts'
import type { MemberInterest } from '../member-interest.ts'

/** A member that takes longer to acknowledge a delta is slow. */
const SLOW_ACKNOWLEDGEMENT_MS = 300
/** A single slow member says nothing about this node or the cluster. */
const SLOW_MEMBERS_MIN = 2
/** Congestion ends this long after the last delta that most members were slow to acknowledge. */
const CONGESTION_HOLD_MS = 10_000

/** Detects that the cluster does not keep up with this node's deltas, by timing the acknowledgements of one delta at a time. */
export class CongestionDetector {
  readonly #clock: Clock
  #isProbing = false
  #congestedUntilMs = -Infinity

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get isCongested(): boolean {
    return this.#clock.now() < this.#congestedUntilMs
  }

  /** Call when the changes up to `sequence` are sent to `members`. */
  sent(sequence: number, members: readonly MemberInterest[]): void {
    if (this.#isProbing) return
    this.#isProbing = true
    this.#clock.schedule(SLOW_ACKNOWLEDGEMENT_MS, () => {
      this.#isProbing = false
      const slow = members.filter(member => member.hasConfirmed && member.deliveredSequence < sequence)
      if (slow.length >= SLOW_MEMBERS_MIN && slow.length > members.length / 2)
        this.#congestedUntilMs = this.#clock.now() + CONGESTION_HOLD_MS
    })
  }
}
