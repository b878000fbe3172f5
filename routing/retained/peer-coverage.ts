/**
 * Compares this node's `RetainedCoverage` with one peer's, over one link (PROTOCOL 10.2).
 *
 * Invariant: this node adopts the peer's coverage only when it has the peer's messages and has discarded those that the peer deleted.
 */
import { wallMsOf } from '../../core/hybrid-clock.ts'
import type { OwnCoverage } from '../../core/ports/retained.ts'
import type { RetainedStamp } from '../../core/publication.ts'
import {
  coverageUntil,
  MissedDeletions,
  NO_COVERAGE,
  type RetainedCoverage,
} from '../../core/retained/retained-coverage.ts'

export class PeerCoverage {
  readonly #own: OwnCoverage
  #announced = NO_COVERAGE
  /** This node's coverage at the last call of `compare`. */
  #compared = NO_COVERAGE
  /** Calculated on demand, because every digest from any peer invalidates it. */
  #missed: Record<'here' | 'there', MissedDeletions> | undefined
  /** The coverage to adopt when the running pass ends; undefined if none is running, or if it no longer proves anything. */
  #pending: { readonly coverage: RetainedCoverage; readonly rejections: number } | undefined

  constructor(own: OwnCoverage) {
    this.#own = own
  }

  /** True if the peer has forgotten deletions that this node may have missed. */
  get knowsBetter(): boolean {
    return this.#missedDeletions().here.untilMs > 0
  }

  /** Takes the peer's coverage. Its part after `nowMs` comes from a wrong clock. */
  announced(coverage: RetainedCoverage, nowMs: number): void {
    const beforeMs = this.#missedDeletions().here.untilMs
    this.#announced = coverageUntil(coverage, nowMs)
    this.compare(this.#own.current())
    // The peer may have dropped a tombstone before it listed that bucket, and the pass then kept the deleted message.
    if (this.#missedDeletions().here.untilMs > beforeMs) this.#pending = undefined
  }

  /** Call when this node's coverage has changed. */
  compare(own: RetainedCoverage): void {
    this.#compared = own
    this.#missed = undefined
  }

  /** True if this node's message was deleted, provided that the peer lacks it. */
  isDeletedIfPeerLacks({ time }: RetainedStamp): boolean {
    return this.#missedDeletions().here.mayInclude(wallMsOf(time))
  }

  /** True if the peer's message was deleted, provided that this node lacks it. */
  isDeletedIfUnknownHere({ time }: RetainedStamp): boolean {
    // A tombstone that was dropped since the last call of `compare` is recorded only in the current coverage.
    if (this.#own.forgottenMs > this.#compared.forgottenMs) this.compare(this.#own.current())
    return this.#missedDeletions().there.mayInclude(wallMsOf(time))
  }

  /** Called for a message from another peer or a reader. The running pass may already have compared its bucket. */
  storedFromElsewhere(stamp: RetainedStamp): void {
    // The peer may also have sent the message's expired tombstone, which only advanced this node's `forgottenMs`.
    if (this.isDeletedIfPeerLacks(stamp) || wallMsOf(stamp.time) <= this.#own.forgottenMs)
      this.#pending = undefined
  }

  /** The pass compares the messages stamped up to `untilMs`. */
  beginPass(untilMs: number): void {
    this.#pending = { coverage: coverageUntil(this.#announced, untilMs), rejections: this.#own.rejections }
  }

  endPass(): void {
    if (this.#pending?.rejections === this.#own.rejections) this.#own.merge(this.#pending.coverage)
    this.#pending = undefined
  }

  /** Called when both nodes have the same messages, as far as they are stamped up to `untilMs`. */
  foundEqual(untilMs: number): void {
    this.#own.merge(coverageUntil(this.#announced, untilMs))
  }

  #missedDeletions(): Record<'here' | 'there', MissedDeletions> {
    return (this.#missed ??= {
      here: new MissedDeletions(this.#compared, this.#announced),
      // The peer's current period has grown since its announcement, which is harmless: a refused message is offered again.
      there: new MissedDeletions(this.#announced, this.#compared),
    })
  }
}
