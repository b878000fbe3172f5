import type { NodeId } from '../../src/core/ids.ts'
import type { Clock } from '../../src/core/ports/clock.ts'

interface Wait {
  readonly over: Promise<void>
  end(): void
}

/**
 * Lets claims wait for the failover of a session's failed owner.
 *
 * Invariant: all claims waiting for one owner share one promise and one timer, however many clients it had.
 */
export class FailoverWaits {
  readonly #clock: Clock
  readonly #isAwaited: (nodeId: NodeId) => boolean
  readonly #waits = new Map<NodeId, Wait>()
  #isClosed = false

  /** `isAwaited` is true while the node's failover is pending, or its promoted replica is not reachable yet. */
  constructor(clock: Clock, isAwaited: (nodeId: NodeId) => boolean) {
    this.#clock = clock
    this.#isAwaited = isAwaited
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  /** Resolves when the node's failover ends, at the latest `withinMs` after the first waiter's call. */
  of(nodeId: NodeId, withinMs: number): Promise<void> {
    const known = this.#waits.get(nodeId)
    if (known !== undefined) return known.over
    const { promise: over, resolve } = Promise.withResolvers<void>()
    const end = (): void => {
      timer.cancel()
      this.#waits.delete(nodeId)
      resolve()
    }
    const timer = this.#clock.schedule(withinMs, end)
    this.#waits.set(nodeId, { over, end })
    return over
  }

  /** Resolves the waits whose failover is no longer pending. Call when members or links change. */
  review(): void {
    for (const [nodeId, wait] of this.#waits) if (!this.#isAwaited(nodeId)) wait.end()
  }

  close(): void {
    this.#isClosed = true
    for (const wait of this.#waits.values()) wait.end()
  }
}
