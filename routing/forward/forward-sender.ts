/**
 * The sending side of `PeerForwarder`: encodes publications, and writes them to the peers' links. QoS 0 is sent at once or dropped. QoS ≥ 1
 * enters the peer's queue, which is sent in order whenever the link has resumed and has space.
 */
import type { ClientId, NodeId } from '../../core/ids.ts'
import type { Acceptance, SharedTarget } from '../../core/ports/routing.ts'
import type { PlainPacket, Publication } from '../../core/publication.ts'
import { isForQueue } from '../local-router.ts'
import type { TracePoint } from '../trace/trace-point.ts'
import { encodePublish, stampPublish } from '../wire/forward-codec.ts'
import { frameKind, headOfPackets } from '../wire/forward-frames.ts'
import type { ForwardContext } from './forward-context.ts'
import type { ForwardPeer } from './forward-peer.ts'
import type { ForwardPeers } from './forward-peers.ts'
import type { ForwarderStats } from './forwarder-stats.ts'
import type { LaggingPeers } from './lagging-peers.ts'
import type { OutgoingForward } from './outgoing-forwards.ts'
import type { PublisherNames } from './publisher-names.ts'

export class ForwardSender {
  readonly #components: ForwardContext
  readonly #stats: ForwarderStats
  readonly #point: TracePoint
  readonly #peers: ForwardPeers
  /** `#peers.byId`, cached because every publication reads it. */
  readonly #byId: ReadonlyMap<NodeId, ForwardPeer>
  readonly #publishers: PublisherNames
  readonly #lagging: LaggingPeers
  #isStopped = false
  /** The publication that is encoded in `#frame`. The frame is reused, since a publication often goes to several peers in a row. */
  #encoded: Publication | undefined
  #frame: Uint8Array = new Uint8Array(0)

  constructor(
    components: ForwardContext,
    peers: ForwardPeers,
    publishers: PublisherNames,
    lagging: LaggingPeers,
  ) {
    this.#components = components
    this.#stats = components.stats
    this.#point = components.local.point
    this.#peers = peers
    this.#byId = peers.byId
    this.#publishers = publishers
    this.#lagging = lagging
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Implements `PeerForwarder.forward` and, with a `target`, `forwardToGroup`. */
  forwardTo(
    nodeId: NodeId,
    publication: Publication,
    target: SharedTarget | undefined,
    acceptance: Acceptance | undefined,
    attempt: number,
  ): void {
    const peer = this.#byId.get(nodeId)
    if (peer === undefined || peer.presence === 'forgotten' || this.#isStopped) return
    if (publication.qos === 0) peer.hasSentQos0 = peer.probes.isNeeded = true
    const { current } = this.#point
    if (current === undefined) {
      const { packet } = publication
      if (packet !== undefined && target === undefined) {
        this.#forwardPacket(nodeId, packet, publication.publisher)
        return
      }
      const frame = target === undefined ? this.#encode(publication) : encodePublish(publication, target)
      this.#forward(peer, publication, target, frame, acceptance, attempt)
      return
    }
    const traced = current.forward(nodeId, publication, target, acceptance)
    const before = this.#stats.sent
    this.#forward(peer, publication, target, traced.frame, traced.acceptance, attempt)
    if (publication.qos === 0) traced.done(this.#stats.sent > before)
  }

  /** Forwards the client's packet verbatim, which avoids encoding here and most decoding at the peer. */
  #forwardPacket(nodeId: NodeId, { bytes, start, end, isVersion5 }: PlainPacket, publisher: ClientId): void {
    const head = headOfPackets(isVersion5)
    const { transport } = this.#components
    if (
      this.#publishers.announce(nodeId, publisher) &&
      transport.sendPiece(nodeId, 'forward', head, bytes, start, end)
    )
      this.#stats.sent++
    else this.#stats.dropped++
  }

  #forward(
    peer: ForwardPeer,
    { qos, expiresAtMs, publisher }: Publication,
    target: SharedTarget | undefined,
    frame: Uint8Array,
    acceptance: Acceptance | undefined,
    attempt: number,
  ): void {
    if (qos === 0) {
      const { nodeId } = peer
      stampPublish(frame, 0, this.#remainingMs(expiresAtMs))
      if (
        this.#publishers.announce(nodeId, publisher) &&
        this.#components.transport.send(nodeId, 'forward', frame)
      )
        this.#stats.sent++
      else this.#stats.dropped++
      return
    }
    // Outbox records migrate with the publisher that they name (PROTOCOL 5.5). Shared subscriptions are unordered, so theirs name none.
    const isOrdered = target === undefined || isForQueue(target)
    peer.queue.add(frame, expiresAtMs, acceptance, attempt, isOrdered ? publisher : '')
    this.added(peer, acceptance)
  }

  /** Call after a publication has been added to the peer's queue. Tells `acceptance` if the queue is full. */
  added(peer: ForwardPeer, acceptance: Acceptance | undefined): void {
    this.sendWaiting(peer)
    this.#lagging.watch(peer)
    peer.updateFull()
    if (!peer.isFull) return
    this.#stats.heldBack++
    acceptance?.onFull?.()
  }

  #encode(publication: Publication): Uint8Array {
    if (this.#encoded !== publication) {
      this.#encoded = publication
      this.#frame = encodePublish(publication)
    }
    return this.#frame
  }

  #remainingMs(expiresAtMs: number | undefined): number {
    return expiresAtMs === undefined ? 0 : Math.max(0, expiresAtMs - this.#components.timeline.now())
  }

  /** Sends as much of the peer's queue as its link takes. The queue of a forgotten peer is emptied instead. */
  sendWaiting(peer: ForwardPeer): void {
    if (this.#isStopped) return
    if (peer.presence === 'forgotten') this.#peers.empty(peer)
    else if (peer.isResumed) this.#send(peer)
  }

  #send(peer: ForwardPeer): void {
    const { transport } = this.#components
    const { nodeId, queue } = peer
    if (queue.isDurable && peer.held?.isPaused === true) return
    for (let next = queue.outgoing.next; next !== undefined; next = queue.outgoing.next) {
      if (next.gate !== undefined && !this.#maySend(peer, next)) return
      stampPublish(next.frame, next.sequence, this.#remainingMs(next.expiresAtMs))
      if (!this.#publishers.announce(nodeId, next.publisher)) return
      if (!transport.send(nodeId, 'forward', next.frame)) return
      this.#stats.sent++
      if (next.frame[0] === frameKind.tracedPublish) this.#point.tracer?.sent(next.frame)
      queue.outgoing.advance()
    }
    if (queue.isDurable) queue.refill()
  }

  /**
   * False until the entry's QoS 2 PUBLISH is recorded on disk. If this node forwarded it before that and crashed, the client's resend would
   * get a new id, and the peer would deliver the message twice.
   */
  #maySend(peer: ForwardPeer, entry: OutgoingForward): boolean {
    peer.isHeldBack = (entry.gate?.sendAfter ?? 0) > this.#components.journal.committed
    if (peer.isHeldBack) this.#peers.awaitingCommit.add(peer)
    else entry.gate = undefined
    return !peer.isHeldBack
  }
}
