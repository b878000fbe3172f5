/**
 * Keeps this node's coverage from including a time for which another member may still hold deferred messages (PROTOCOL 10.2).
 *
 * An open stream of batches is complete up to its *watermark*, the time in its last batch. If its link is lost, each missing message that
 * was acknowledged is also on one other member. The stream therefore counts as complete once this node has compared with all of them,
 * or with its sender. A member whose machine has rebooted meanwhile does not count, because it may have lost its latest writes.
 */
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Member } from '../../core/ports/membership.ts'
import type { OwnCoverage } from '../../core/ports/retained.ts'
import { STAMP_AHEAD_MS_MAX } from '../../core/hybrid-clock.ts'

interface OpenStream {
  readonly watermarkMs: number
  /** The members at the time of the last batch. */
  readonly members: readonly Member[]
}

interface LostStream {
  readonly sender: Incarnation
  readonly watermarkMs: number
  /** The latest stamp time that a lost message can have. */
  readonly endMs: number
  uncompared: readonly Member[]
  /** Monotonic time after which the coverage continues with a gap. */
  readonly deadlineMs: number
}

export class BatchWatermarks {
  readonly #coverage: OwnCoverage
  readonly #clock: Clock
  readonly #repairMs: number
  readonly #open = new Map<NodeId, OpenStream>()
  readonly #lost = new Set<LostStream>()
  #members: readonly Member[] = []

  /** `repairMs` is the time allowed for the comparisons that follow the loss of a stream. */
  constructor(coverage: OwnCoverage, clock: Clock, repairMs: number) {
    this.#coverage = coverage
    this.#clock = clock
    this.#repairMs = repairMs
  }

  /** Replaces the peers (excluding this node). */
  setMembers(members: readonly Member[]): void {
    this.#members = members.filter(({ state, standIn }) => state !== 'joining' && standIn === undefined)
  }

  /** Call after the entries of a batch were applied. */
  received(from: NodeId, watermarkMs: number, isLast: boolean): void {
    if (isLast) this.#open.delete(from)
    else this.#open.set(from, { watermarkMs, members: this.#members })
    this.update()
  }

  linkDown({ nodeId: from, incarnation }: Pick<Member, 'nodeId' | 'incarnation'>): void {
    const stream = this.#open.get(from)
    if (stream === undefined) return
    this.#open.delete(from)
    const uncompared = [...stream.members, ...this.#members].filter(({ nodeId }) => nodeId !== from)
    const endMs = this.#clock.wallNow() + STAMP_AHEAD_MS_MAX
    const deadlineMs = this.#clock.now() + this.#repairMs
    this.#lost.add({ sender: incarnation, watermarkMs: stream.watermarkMs, endMs, uncompared, deadlineMs })
  }

  /** Records that this node has all of the peer's messages that are stamped before `untilMs`. */
  compared({ nodeId, incarnation, lockId }: Member, untilMs: number): void {
    const isOther = (member: Member): boolean => member.nodeId !== nodeId || member.lockId !== lockId
    for (const stream of this.#lost) {
      if (stream.endMs > untilMs) continue
      stream.uncompared = stream.sender === incarnation ? [] : stream.uncompared.filter(isOther)
    }
    if (this.#lost.size > 0) this.update()
  }

  /** Call at least once per digest interval. */
  update(): void {
    for (const stream of this.#lost) {
      const isRepaired = stream.uncompared.length === 0
      if (!isRepaired && this.#clock.now() < stream.deadlineMs) continue
      if (!isRepaired) this.#coverage.skipTo(stream.endMs)
      this.#lost.delete(stream)
    }
    const streams = [...this.#open.values(), ...this.#lost]
    this.#coverage.limitTo(Math.min(...streams.map(({ watermarkMs }) => watermarkMs)) - 1)
  }
}
