import type { NodeId } from '../../core/ids.ts'
import type { Clock } from '../../core/ports/clock.ts'

interface Wait {
  readonly over: Promise<void>
  end(): void
}

/**
 * Lets claims wait for a session's unavailable owner without polling the coordination store.
 *
 * Invariant: all claims waiting for one owner share one promise and one timer, however many clients it had.
 */
export class OwnerWaits {
  isClosed = false
  readonly #clock: Clock
  readonly #isAwaited: (nodeId: NodeId) => boolean
  readonly #waits = new Map<NodeId, Wait>()

  /** `isAwaited` is true while claims should keep waiting for the node. */
  constructor(clock: Clock, isAwaited: (nodeId: NodeId) => boolean) {
    this.#clock = clock
    this.#isAwaited = isAwaited
  }

  /**
   * Resolves when `review` finds the node no longer awaited, on `close`, or after `withinMs`. A call that joins an existing wait for the
   * node shares its timer, and its own `withinMs` is ignored.
   */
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

  /** Resolves the waits for nodes that are no longer awaited. Call when members or links change. */
  review(): void {
    for (const [nodeId, wait] of this.#waits) if (!this.#isAwaited(nodeId)) wait.end()
  }

  close(): void {
    this.isClosed = true
    for (const wait of this.#waits.values()) wait.end()
  }
}
