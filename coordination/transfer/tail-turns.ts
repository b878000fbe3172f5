/**
 * Limits concurrent long migration tails per destination, so that they do not delay takeovers that clients wait for.
 *
 * Tails share the destination's link, event loop and disk with those takeovers. A few tails keep the destination busy, and more only add
 * latency. Turns (sending slots) are granted in request order, so that an old tail is likelier to end before its session migrates again.
 * A turn is advisory: a tail that waits too long sends without one. Invariant: a tail has at most one turn per destination.
 */
import type { NodeId } from '../../core/ids.ts'

/** A migration tail (`TransferTail`) that has more than one frame to send. */
export interface WaitingTail {
  onTurn(): void
}

interface TurnQueue {
  readonly active: Set<WaitingTail>
  readonly waiting: Set<WaitingTail>
}

/** Turns (sending slots) per destination: enough that one frame can be sent while a second is read and a third is stored. */
const ACTIVE_MAX = 3

export class TailTurns {
  readonly #queues = new Map<NodeId, TurnQueue>()

  /** Requests a sending slot to `to`. Returns true if the tail has one; otherwise the tail waits for `onTurn`, or until `release`. */
  take(to: NodeId, tail: WaitingTail): boolean {
    const queue = this.#queues.getOrInsertComputed(to, () => ({ active: new Set(), waiting: new Set() }))
    if (queue.active.has(tail)) return true
    if (queue.active.size >= ACTIVE_MAX) {
      queue.waiting.add(tail)
      return false
    }
    queue.active.add(tail)
    return true
  }

  /** Releases the tail's sending slot to the longest-waiting tail, or cancels the tail's wait for a slot. */
  release(to: NodeId, tail: WaitingTail): void {
    const queue = this.#queues.get(to)
    if (queue === undefined) return
    queue.waiting.delete(tail)
    if (!queue.active.delete(tail)) return
    const [next] = queue.waiting
    if (next !== undefined) {
      queue.waiting.delete(next)
      queue.active.add(next)
      next.onTurn()
    } else if (queue.active.size === 0) this.#queues.delete(to)
  }
}
