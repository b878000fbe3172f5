/**
 * While many sessions migrate between this node and a peer, lets the frames that conclude a migration wait briefly for the next other frame
 * to that peer. They then share its socket write and, on the peer, its journal commit and replication round.
 *
 * Invariant: frames keep their order, and none is sent on a later link than the one it was meant for.
 */
import { BurstDetector } from '../../core/burst-detector.ts'
import type { NodeId } from '../../core/ids.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'

export const PIGGYBACK_MS_MAX = 50

interface Link {
  readonly requests: BurstDetector
  readonly held: Uint8Array[]
  timer?: Timer | undefined
}

export class Piggybacking {
  readonly #transport: PeerTransport
  readonly #clock: Clock
  readonly #links = new Map<NodeId, Link>()

  constructor(transport: PeerTransport, clock: Clock) {
    this.#transport = transport
    this.#clock = clock
    transport.addPeerListener({
      onPeerUp: ({ nodeId }) => {
        this.#links.set(nodeId, { requests: new BurstDetector(), held: [] })
      },
      onPeerDown: ({ nodeId }) => {
        this.#links.get(nodeId)?.timer?.cancel()
        this.#links.delete(nodeId)
      },
    })
  }

  /** Call for each session request to or from the peer. */
  noteRequest(nodeId: NodeId): void {
    this.#links.get(nodeId)?.requests.note(this.#clock.now())
  }

  isBusy(nodeId: NodeId): boolean {
    return this.#links.get(nodeId)?.requests.isBusy(this.#clock.now()) === true
  }

  /** Returns false when `PeerTransport.send` does. A frame that waits counts as sent, and may be lost like any frame in transit. */
  send(nodeId: NodeId, frame: Uint8Array, mayWait: boolean): boolean {
    const link = this.#links.get(nodeId)
    if (link !== undefined && mayWait && this.isBusy(nodeId)) {
      // A copy, because the caller may reuse its buffer.
      link.held.push(Buffer.from(frame))
      link.timer ??= this.#clock.schedule(PIGGYBACK_MS_MAX, () => this.#flush(nodeId, link))
      return true
    }
    if (link?.timer !== undefined) this.#flush(nodeId, link)
    return this.#transport.send(nodeId, 'session', frame)
  }

  #flush(nodeId: NodeId, link: Link): void {
    link.timer?.cancel()
    link.timer = undefined
    for (const frame of link.held.splice(0)) this.#transport.send(nodeId, 'session', frame)
  }
}
