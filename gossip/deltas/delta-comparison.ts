/**
 * During a switch between gossip and etcd mode, checks that both feeds deliver the same deltas of a peer to this node.
 *
 * Its cost does not depend on the size of the peer's interest. The peer's stored snapshot is the same for every reader, so only one
 * member checks that, with a `FeedComparison`.
 */
import type { Timer } from '../../core/ports/clock.ts'
import { OBSERVED_MS, STALE_MS, type FeedComparisonComponents } from '../feeds/feed-comparison.ts'
import type { InterestDelta } from '../wire/delta-codec.ts'

export class DeltaComparison {
  readonly #components: FeedComparisonComponents
  /** Hashes of the deltas from either feed, by first sequence. */
  readonly #hashes = new Map<number, number>()
  readonly #timer: Timer
  #activeSequence = 0
  #trialSequence = 0
  /** The active feed's sequence at the end of the observation period. */
  #target: number | undefined
  #elapsedMs = 0
  #hasVerdict = false

  constructor(components: FeedComparisonComponents) {
    this.#components = components
    this.#timer = components.clock.repeat(OBSERVED_MS, () => {
      this.#elapsedMs += OBSERVED_MS
      this.#target ??= this.#activeSequence
      this.#settle()
    })
  }

  onIndexed(): void {
    this.#settle()
  }

  /** `isTrial` is true for the feed that the cluster is switching to. */
  onDelta(delta: InterestDelta, isTrial: boolean): void {
    if (this.#hasVerdict) return
    const { firstSequence, lastSequence } = delta
    const hash = this.#hashOf(delta)
    if ((this.#hashes.get(firstSequence) ?? hash) !== hash)
      return this.#conclude(`the feeds differ at sequence ${lastSequence}`)
    this.#hashes.set(firstSequence, hash)
    if (isTrial) this.#trialSequence = Math.max(this.#trialSequence, lastSequence)
    else this.#activeSequence = Math.max(this.#activeSequence, lastSequence)
    this.#settle()
  }

  onMalformed(): void {
    this.#conclude('its interest records are malformed')
  }

  stop(): void {
    this.#timer.cancel()
    this.#hashes.clear()
  }

  #hashOf({ generation, exact, patterns }: InterestDelta): number {
    const { hasher } = this.#components
    hasher.hash(JSON.stringify([generation, patterns]) + Buffer.from(exact).toString('latin1'))
    return hasher.low
  }

  #settle(): void {
    if (this.#target === undefined || !this.#components.isKnown()) return
    // A delta that never arrives is not a difference: either feed may lose one, and digests repair the loss.
    if (this.#trialSequence >= this.#target || this.#elapsedMs >= STALE_MS) this.#conclude(undefined)
  }

  #conclude(difference: string | undefined): void {
    if (this.#hasVerdict) return
    this.#hasVerdict = true
    this.stop()
    this.#components.onVerdict(difference)
  }
}
