/**
 * The interest exchange's state for one member: its interest, its link and its rate limits.
 *
 * Invariant: a member has confirmed this node's interest only if it acknowledged, on the current link, everything that
 * was announced before that link came up.
 */
import { limits } from '../core/limits.ts'
import type { Clock } from '../core/ports/clock.ts'
import { RateLimit } from '../core/rate-limit.ts'
import type { DigestTimer } from './digest-timer.ts'
import type { RemoteInterest } from './remote-interest.ts'

export class MemberInterest {
  readonly remote: RemoteInterest
  /** True for a node on this machine that is linked over Unix sockets, so that gossip does not reach it directly. */
  readonly isSibling: boolean
  readonly digests: DigestTimer
  readonly deltas: RateLimit
  readonly frames: RateLimit
  readonly pulls: RateLimit
  /** This node's `registration` value when a digest of the member last arrived while it had one; see `InterestExchangeComponents`. */
  heardInRegistration: number | undefined
  /** This node's sequence in its latest digest to the member. */
  digestSequence = 0
  /** The last of this node's changes that the member has acknowledged, or that was resent to it because it was overdue. */
  deliveredSequence = 0
  isLinkUp = false
  /** True if the member has confirmed on the current link that it has this node's interest. */
  hasConfirmed = false
  #appliedSequence = -1
  /** This node's sequence when the link came up. Acknowledging it counts as confirmation. */
  #linkSequence = 0

  constructor(remote: RemoteInterest, isSibling: boolean, digests: DigestTimer, clock: Clock) {
    this.remote = remote
    this.isSibling = isSibling
    this.digests = digests
    this.deltas = new RateLimit(clock, limits.gossipDeltasPerSecondMax, limits.gossipDeltasBurstMax)
    this.frames = new RateLimit(clock, limits.interestBytesPerSecondMax, limits.interestBytesBurstMax)
    this.pulls = new RateLimit(clock, limits.interestPullsPerSecondMax, limits.interestPullsBurstMax)
  }

  /** False from a new link or a pull until the member acknowledges directly. A relayed acknowledgement might predate either. */
  get mayRelay(): boolean {
    return this.hasConfirmed && this.#appliedSequence >= 0
  }

  hasApplied(sequence: number): boolean {
    return this.#appliedSequence >= sequence
  }

  /** True if the member's latest acknowledgement on the current link is for `sequence`. */
  isAt(sequence: number): boolean {
    return this.hasConfirmed && this.#appliedSequence === sequence
  }

  /** Called when the link to the member comes up. `sequence` is the number of changes that this node has announced. */
  linkUp(sequence: number): void {
    this.isLinkUp = true
    this.#linkSequence = sequence
    this.remote.onLinkUp()
    this.digests.start()
  }

  linkDown(): void {
    this.isLinkUp = false
    this.hasConfirmed = false
    this.remote.onLinkDown()
    this.digests.stop()
  }

  /** Called when the member requests a repair. It does not know this node's interest until it acknowledges again. */
  pulled(): void {
    this.#appliedSequence = -1
    this.digests.wake()
  }

  /** Records the member's acknowledgement. Returns true if it is the first confirmation on this link. */
  applied(sequence: number): boolean {
    // A relayed acknowledgement can overtake a direct one.
    this.#appliedSequence = this.hasConfirmed ? Math.max(this.#appliedSequence, sequence) : sequence
    this.deliveredSequence = Math.max(this.deliveredSequence, sequence)
    if (this.hasConfirmed || sequence < this.#linkSequence) return false
    this.hasConfirmed = true
    return true
  }
}
