/**
 * The evidence that this node and one peer differ because a retained message was lost (PROTOCOL 10.9).
 *
 * On an overloaded cluster, messages are in transit for longer than a digest allows for. Nearly all digests then differ, and passes would
 * add to the load without repairing anything. A pass therefore needs evidence of a loss: a failure, or a difference that does not change.
 */
import { STAMP_AHEAD_MS_MAX } from '../../core/hybrid-clock.ts'
import type { Incarnation } from '../../core/ids.ts'

/** The loss of the link to a member. Both fields are wall clock times. */
interface Failure {
  /** Messages stamped before this may have been lost. */
  readonly untilMs: number
  /** A pass that compares only up to an earlier time would have to be repeated. */
  readonly dueMs: number
}

export class LossEvidence {
  /** By the member whose link was lost, until the messages up to the failure have been compared. */
  readonly #failures = new Map<Incarnation, Failure>()
  #difference = 0
  #isDifferenceStable = false

  /** True if a pass up to `untilMs` is due. It ignores the failures of members for which `canResend` is true. */
  exists(untilMs: number, canResend: (member: Incarnation) => boolean): boolean {
    for (const [member, { dueMs }] of this.#failures) if (dueMs <= untilMs && !canResend(member)) return true
    return this.#isDifferenceStable
  }

  /** True until the messages up to the last failure have been compared. */
  get hasFailed(): boolean {
    return this.#failures.size > 0
  }

  /** `isUrgent` asks for a pass at the next digest, before the failure's last messages have settled. */
  failed(member: Incarnation, wallMs: number, isUrgent = false): void {
    const untilMs = wallMs + STAMP_AHEAD_MS_MAX
    // A link that fails repeatedly must not postpone the pass.
    const dueMs = isUrgent ? 0 : (this.#failures.get(member)?.dueMs ?? untilMs)
    this.#failures.set(member, { untilMs, dueMs })
  }

  /** Checksums are sums, so a lost message causes the same difference in every digest, whatever else is published. */
  differed(ownChecksum: number, peerChecksum: number): void {
    const difference = (peerChecksum - ownChecksum) >>> 0
    this.#isDifferenceStable = difference === this.#difference
    this.#difference = difference
  }

  /** Records that both nodes have the same messages, as far as they are stamped before `untilMs`. */
  compared(untilMs: number): void {
    for (const member of this.#failures.keys()) this.recovered(member, untilMs)
  }

  /** Records that this node has the messages of `member` that are stamped before `untilMs`. */
  recovered(member: Incarnation, untilMs: number): void {
    if (untilMs >= (this.#failures.get(member)?.untilMs ?? 0)) this.#failures.delete(member)
  }
}
