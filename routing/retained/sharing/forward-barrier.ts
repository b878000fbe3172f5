/**
 * Keeps an entry that a source and a reader exchange from overtaking the live messages that its origin has forwarded (PROTOCOL 10.11).
 *
 * Invariant: the waits for one entry end in the order in which they began.
 */
import { wallMsOf } from '../../../core/hybrid-clock.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { PeerAddress, PeerTransport } from '../../../core/ports/peer-transport.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { mayBeFrom } from '../../../core/retained/retained-origin.ts'
import type { FlushRounds } from '../../forward/flush-rounds.ts'
import { SETTLED_MS } from '../retained-sync.ts'

export interface BarrierComponents {
  readonly flushes: Pick<FlushRounds, 'flushPeer' | 'onPeerFlushed'>
  readonly transport: PeerTransport
  readonly clock: Clock
}

interface Wait {
  readonly round: number
  readonly stampMs: number
  readonly done: () => void
}

interface Origin extends Pick<PeerAddress, 'nodeId' | 'incarnation'> {
  waits: Wait[]
}

export class ForwardBarrier {
  readonly #components: BarrierComponents
  /** The linked peers. */
  readonly #origins = new Map<NodeId, Origin>()
  /** Entries stamped before this time do not wait, because anti-entropy would bring them to a worker with an index too. */
  #settledMs = 0

  constructor(components: BarrierComponents) {
    this.#components = components
    components.flushes.onPeerFlushed = (nodeId, round) => this.#release(nodeId, round)
    components.transport.addPeerListener({
      onPeerUp: ({ nodeId, incarnation }) => this.#origins.set(nodeId, { nodeId, incarnation, waits: [] }),
      onPeerDown: ({ nodeId }) => {
        const waits = this.#origins.get(nodeId)?.waits ?? []
        this.#origins.delete(nodeId)
        for (const { done } of waits) done()
      },
    })
  }

  /** Drops the waits. */
  stop(): void {
    this.#origins.clear()
  }

  tick(): void {
    this.#settledMs = this.#components.clock.wallNow() - SETTLED_MS
    for (const nodeId of this.#origins.keys()) this.#release(nodeId, 0)
  }

  /** Calls back, possibly synchronously, once the forwards that preceded the entries have arrived. */
  after(entries: readonly RetainedEntry[], onArrived: () => void): void {
    let pending = 1
    const done = (): void => {
      if (--pending === 0) onArrived()
    }
    for (const { stamp } of entries) {
      const stampMs = wallMsOf(stamp.time)
      if (stampMs < this.#settledMs) continue
      for (const { nodeId, incarnation, waits } of this.#origins.values()) {
        if (!mayBeFrom(stamp.origin, incarnation)) continue
        pending++
        waits.push({ round: this.#components.flushes.flushPeer(nodeId), stampMs, done })
      }
    }
    done()
  }

  #release(nodeId: NodeId, flushedRound: number): void {
    const origin = this.#origins.get(nodeId)
    if (origin === undefined || origin.waits.length === 0) return
    const isOver = ({ round, stampMs }: Wait): boolean => round <= flushedRound || stampMs < this.#settledMs
    const over = origin.waits.filter(isOver)
    origin.waits = origin.waits.filter(wait => !isOver(wait))
    for (const { done } of over) done()
  }
}
