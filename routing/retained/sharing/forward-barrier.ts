/**
 * Keeps an entry that a source and a reader exchange from overtaking the live messages that its origin has forwarded (PROTOCOL 10.11).
 *
 * Invariant: the waits for one entry end in the order in which they began.
 */
import { wallMsOf } from '../../../core/hybrid-clock.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { PeerAddress } from '../../../core/ports/peer-transport.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { mayBeFrom } from '../../../core/retained/retained-origin.ts'
import type { FlushRounds } from '../../forward/flush-rounds.ts'
import { SETTLED_MS } from '../retained-sync.ts'

export interface BarrierComponents {
  readonly flushes: Pick<FlushRounds, 'flushPeer' | 'onPeerFlushed'>
  readonly clock: Clock
}

interface Wait {
  readonly round: number
  readonly stampMs: number
  readonly done: () => void
}

export class ForwardBarrier {
  /** The other members. One without a link counts too, because it sends its forwards again on the next link. */
  peers: readonly PeerAddress[] = []
  readonly #components: BarrierComponents
  /** By origin. */
  readonly #waits = new Map<NodeId, Wait[]>()
  /** Entries stamped before this time do not wait, because anti-entropy would bring them to a worker with an index too. */
  #settledMs = 0

  constructor(components: BarrierComponents) {
    this.#components = components
    components.flushes.onPeerFlushed = (nodeId, round) => this.#release(nodeId, round)
  }

  /** Drops the waits. */
  stop(): void {
    this.#waits.clear()
  }

  tick(): void {
    this.#settledMs = this.#components.clock.wallNow() - SETTLED_MS
    for (const nodeId of this.#waits.keys()) this.#release(nodeId, 0)
  }

  /** Calls back, possibly synchronously, once the forwards that preceded the entries have arrived. */
  after(entries: readonly RetainedEntry[], onArrived: () => void): void {
    let pending = 1
    const done = (): void => {
      if (--pending === 0) onArrived()
    }
    for (const { stamp } of entries) {
      // A clock that was set back must not prolong the wait.
      const stampMs = Math.min(wallMsOf(stamp.time), this.#components.clock.wallNow())
      if (stampMs < this.#settledMs) continue
      for (const { nodeId, incarnation } of this.peers) {
        if (!mayBeFrom(stamp.origin, incarnation)) continue
        pending++
        const waits = this.#waits.getOrInsert(nodeId, [])
        waits.push({ round: this.#components.flushes.flushPeer(nodeId), stampMs, done })
      }
    }
    done()
  }

  #release(nodeId: NodeId, flushedRound: number): void {
    const waits = this.#waits.get(nodeId) ?? []
    const isOver = ({ round, stampMs }: Wait): boolean => round <= flushedRound || stampMs < this.#settledMs
    const remaining = waits.filter(wait => !isOver(wait))
    if (remaining.length > 0) this.#waits.set(nodeId, remaining)
    else this.#waits.delete(nodeId)
    for (const { done } of waits.filter(isOver)) done()
  }
}
