/**
 * Carries publications between brokers over the transport's "forward" channel.
 *
 * QoS 0 is sent or dropped. QoS ≥ 1 is numbered per peer, queued (in memory, or in the peer's outbox while it is lagging or offline), and
 * retransmitted in order on every new link until it is accepted, redispatched or dropped. The receiver delivers each sequence once and
 * accepts it after its journal commits. This class passes frames, link changes and commits to `ForwardSender`, `ForwardReceiver` and
 * `ForwardPeers`, which manages the peers.
 *
 * Invariant: unless the forwarder is stopped first, each `Acceptance.expect` is matched by exactly one `settle`: when the publication is
 * accepted by the peer, appended to the outbox, redispatched, or dropped and counted.
 */
import type { ClientId, Incarnation, NodeId } from '../../core/ids.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import type { Acceptance, PendingForward, Forwarder, SharedTarget } from '../../core/ports/routing.ts'
import type { Publication } from '../../core/publication.ts'
import { decodePublish, isPublish, stampPublish } from '../wire/forward-codec.ts'
import { decodePosition, forgetFrame, frameKind, hasPackets } from '../wire/forward-frames.ts'
import { isDemandFrame } from '../wire/demand-codec.ts'
import { decodeHold } from '../wire/hold-codec.ts'
import { isOrderFrame } from '../wire/order-codec.ts'
import { DemandQueries } from './demand-queries.ts'
import type { ForwarderComponents } from './forward-context.ts'
import type { ForwardPeer } from './forward-peer.ts'
import { ForwardPeers, type ForwardMember } from './forward-peers.ts'
import { newForwarderStats } from './forwarder-stats.ts'
import { FlushRounds } from './flush-rounds.ts'
import { ForwardReceiver } from './forward-receiver.ts'
import { ForwardSender } from './forward-sender.ts'
import { HeldForwards } from './held-forwards.ts'
import { ACCEPT_BOUNDS, LatencyHistogram } from '../../core/latency-histogram.ts'
import { LaggingPeers } from './lagging-peers.ts'
import type { OutboxLimits, Undelivered } from './peer-queue.ts'
import { PeerBacklogs } from './peer-backlogs.ts'
import { PendingForwards } from './pending-forwards.ts'
import { PublisherNames } from './publisher-names.ts'
import { Qos0Order } from './qos0-order.ts'
import type { UndeliveredListener } from '../index/shared-groups.ts'
import { TracedAcceptance } from '../trace/traced-publication.ts'

export class PeerForwarder implements Forwarder {
  readonly stats = newForwarderStats()
  readonly receiver: ForwardReceiver
  /** Time from forwarding a publication to its acceptance, excluding publications that used an outbox. */
  readonly acceptLatency = new LatencyHistogram(ACCEPT_BOUNDS)
  readonly peers: ForwardPeers
  readonly publishers: PublisherNames
  readonly backlogs: PeerBacklogs
  readonly demand: DemandQueries
  readonly flushes: FlushRounds
  readonly order: Qos0Order
  /** `peers.byId`, cached because every frame reads it. */
  readonly #byId: ReadonlyMap<NodeId, ForwardPeer>
  readonly #components: ForwarderComponents
  readonly #lagging: LaggingPeers
  readonly #sender: ForwardSender
  readonly #pendingForwards: PendingForwards
  /** Incarnations whose link is up, including those not yet known as members. */
  readonly #links = new Map<NodeId, Incarnation>()
  readonly #writableListeners: (() => void)[] = []
  #onUndelivered: UndeliveredListener = () => undefined
  #onTrace: (from: NodeId, frame: Uint8Array) => boolean = () => true
  #isStopped = false

  constructor(components: ForwarderComponents, options: OutboxLimits) {
    this.#components = components
    const { transport, journal } = components
    this.publishers = new PublisherNames(transport)
    this.backlogs = new PeerBacklogs(transport, components.secret)
    this.demand = new DemandQueries(components)
    this.receiver = new ForwardReceiver(components)
    const context = { ...components, stats: this.stats, latency: this.acceptLatency }
    this.peers = new ForwardPeers(context, options, {
      onRefilled: peer => {
        this.#sender.sendWaiting(peer)
        this.flushes.answer(peer)
        peer.updateFull()
      },
      onRoom: () => {
        for (const listener of this.#writableListeners) listener()
      },
      onTakenBack: (nodeId, undelivered) => this.#redispatch(nodeId, undelivered, false),
      onForgotten: () => this.flushes.changed(),
      onRemoved: nodeId => this.receiver.remove(nodeId),
    })
    this.#byId = this.peers.byId
    this.#lagging = new LaggingPeers(context, options.acceptTimeoutMs, peer => this.peers.makeDurable(peer))
    this.#sender = new ForwardSender(context, this.peers, this.publishers, this.#lagging)
    this.flushes = new FlushRounds(components, this.#byId)
    this.order = new Qos0Order(components, this.#byId)
    this.#pendingForwards = new PendingForwards({ ...context, receiver: this.receiver }, this.#byId, peer =>
      this.#sender.added(peer, undefined),
    )
    transport.onFrame('forward', (from, frame) => this.#onFrame(from, frame))
    components.relay?.onFrame('forward', (from, frame) => this.#onRelayed(from, frame))
    transport.onDrain((nodeId, channel) => {
      if (channel === 'forward') this.#onDrain(nodeId)
    })
    transport.addPeerListener({
      onPeerUp: peer => this.#onPeerUp(peer),
      onPeerDown: peer => this.#onPeerDown(peer),
    })
    journal.onCommitted(upTo => this.#onCommitted(upTo))
  }

  /** Live members, excluding this node. Valid until the next change; must not be modified. */
  get members(): readonly NodeId[] {
    return this.peers.members
  }

  /** True if no peer has a queued QoS ≥ 1 publication, in memory or in its outbox. */
  get areQueuesEmpty(): boolean {
    return [...this.#byId.values()].every(({ queue }) => queue.count === 0)
  }

  whenFlushed(onProgress: (unflushed: readonly NodeId[]) => void): void {
    this.flushes.whenFlushed(onProgress)
  }

  /** The listener is called whenever a peer's forwarding queue stops being full; other peers' queues may still be full. */
  onWritable(listener: () => void): void {
    this.#writableListeners.push(listener)
  }

  /** Sets the handler of TRACE frames, which returns false for a malformed frame. */
  onTrace(listener: (from: NodeId, frame: Uint8Array) => boolean): void {
    this.#onTrace = listener
  }

  /**
   * Sets the listener for undelivered shared-subscription messages and direct publishes to a durable queue (`QueueOffers`). Any redispatch
   * must be synchronous, because the failed forward's acceptance is settled when the listener returns.
   */
  onUndelivered(listener: UndeliveredListener): void {
    this.#onUndelivered = listener
  }

  /** Replaces the members (see `ForwardPeers.setMembers`) and sends RESUME to each linked one that has not had it on its current link. */
  setMembers(members: readonly ForwardMember[]): void {
    this.peers.setMembers(members)
    for (const { nodeId } of members) this.#sendResume(nodeId)
    this.flushes.changed()
    this.order.check()
  }

  /**
   * Sends FORGET: this incarnation is leaving without sessions, so peers need not spool for it. Due ACCEPTs are sent
   * first, because peers treat the rest as undelivered.
   */
  announceLeave(): void {
    this.receiver.sendAccepts()
    for (const nodeId of this.#links.keys()) this.#components.transport.send(nodeId, 'forward', forgetFrame())
  }

  /** Stops sending and receiving. Outboxes stay on disk for the next incarnation. */
  stop(): void {
    this.#isStopped = true
    this.#sender.stop()
    this.peers.stop()
    this.receiver.stop()
    this.flushes.stop()
    this.order.stop()
  }

  /**
   * Forwards to a node's ordinary subscribers. Never throws, and does nothing for an unknown or forgotten node. QoS 0 is sent, or dropped
   * and counted. QoS ≥ 1 is sent in order, and resent after a reconnect, until the peer accepts it, the peer is forgotten, or it expires in
   * the outbox. `acceptance` expects one settlement or, if the peer is lagging or offline, requires the outbox write to be committed
   * instead. At a limit that the operator has set for the outbox, the message and `acceptance` wait for space, but for an offline peer
   * the message is dropped and counted.
   */
  forward(nodeId: NodeId, publication: Publication, acceptance: Acceptance | undefined): void {
    this.#sender.forwardTo(nodeId, publication, undefined, acceptance, 0)
  }

  /**
   * Like `forward`, but only to one member of a shared subscription on that node. At QoS ≥ 1 the publication is returned for rerouting if
   * the node has no eligible member. It is also returned if the node fails, unless it is in the outbox or was already sent at QoS 2.
   * `attempt` counts the earlier dispatch attempts. Special targets stand for every group (`everyGroupBut`) or a queue (`QueueOffers`).
   */
  forwardToGroup(
    nodeId: NodeId,
    publication: Publication,
    target: SharedTarget,
    acceptance: Acceptance | undefined,
    attempt: number,
  ): void {
    this.#sender.forwardTo(nodeId, publication, target, acceptance, attempt)
  }

  /** True if forwards to that node go to its outbox, because it is lagging or offline. */
  isSpooling(nodeId: NodeId): boolean {
    const peer = this.#byId.get(nodeId)
    return peer !== undefined && peer.presence !== 'forgotten' && peer.queue.isDurable
  }

  /** True if new messages for that node must be refused, because its outbox is at its share of the disk. */
  isOutboxRefusing(nodeId: NodeId): boolean {
    const peer = this.#byId.get(nodeId)
    return (
      peer !== undefined && peer.presence !== 'forgotten' && this.#components.diskShare.refuses(peer.queue)
    )
  }

  isLinked(nodeId: NodeId): boolean {
    return this.#components.transport.isUp(nodeId)
  }

  pendingForwardsOf(publisher: ClientId): Promise<readonly PendingForward[]> | undefined {
    return this.#pendingForwards.of(publisher)
  }

  /** See `PendingForwards.takeOver`. */
  takeOver(
    self: NodeId,
    publisher: ClientId,
    forwards: readonly PendingForward[],
    acceptance: Acceptance,
  ): void {
    if (!this.#isStopped) this.#pendingForwards.takeOver(self, publisher, forwards, acceptance)
  }

  #onPeerUp({ nodeId, incarnation }: PeerAddress): void {
    this.#links.set(nodeId, incarnation)
    this.#sendResume(nodeId)
  }

  /** Tells the peer which sequence to resume sending from, once the link and the membership agree on its incarnation. */
  #sendResume(nodeId: NodeId): void {
    const peer = this.#byId.get(nodeId)
    if (peer === undefined || this.#links.get(nodeId) !== peer.incarnation) return
    this.receiver.sendResume(nodeId, peer.incarnation)
  }

  #onPeerDown({ nodeId, incarnation }: PeerAddress): void {
    if (this.#links.get(nodeId) === incarnation) this.#links.delete(nodeId)
    // Notify the receiver even if the membership already names another incarnation: a restore of the coordination store can bring this
    // one back, and it then needs a RESUME frame on its new link before it sends again.
    this.receiver.linkDown(nodeId, incarnation)
    const peer = this.#byId.get(nodeId)
    if (peer?.incarnation !== incarnation) return
    peer.unlinked()
    this.order.check()
  }

  #onDrain(nodeId: NodeId): void {
    const peer = this.#byId.get(nodeId)
    if (peer === undefined) return
    this.#sendResume(nodeId)
    this.#sender.sendWaiting(peer)
    this.receiver.sendAccepts()
    this.flushes.ask(peer)
    this.flushes.answer(peer)
    this.order.send(peer)
  }

  #onFrame(from: PeerAddress, frame: Uint8Array): void {
    // A PUBLISHER frame names the client of the publications that follow, so handle it even before the sender is known as a member.
    if (frame[0] === frameKind.publisher && this.publishers.take(from.nodeId, frame)) return
    const isReport = frame[0] === frameKind.noSpace || frame[0] === frameKind.hasSpace
    if (isReport && this.backlogs.take(from.nodeId, frame)) return
    const peer = this.#byId.get(from.nodeId)
    if (peer === undefined || peer.incarnation !== from.incarnation || this.#isStopped) return
    const isValid = hasPackets(frame)
      ? this.receiver.takePackets(from.nodeId, frame, this.publishers.of(from.nodeId), peer.isOvertaken)
      : isPublish(frame)
        ? this.receiver.take(from, frame, this.publishers.of(from.nodeId), peer.isOvertaken)
        : this.#onControl(peer, frame)
    if (isValid) return
    this.stats.rejected++
    this.#components.transport.disconnect(from.nodeId, 'malformed forward frame')
  }

  #onRelayed({ nodeId, incarnation }: PeerAddress, frame: Uint8Array): void {
    const peer = this.#byId.get(nodeId)
    if (peer?.incarnation !== incarnation || this.#isStopped || this.flushes.onRelayed(peer, frame)) return
    this.stats.rejected++
    this.#components.transport.disconnect(nodeId, 'malformed relayed forward frame')
  }

  #onControl(peer: ForwardPeer, frame: Uint8Array): boolean {
    const kind = frame[0]
    if (kind === frameKind.trace) return this.#onTrace(peer.nodeId, frame)
    if (isDemandFrame(kind)) return this.demand.take(peer.nodeId, frame)
    if (isOrderFrame(kind)) return this.order.take(peer, frame)
    if (kind === frameKind.forget) {
      peer.isLeaving = true
      return frame.length === 1
    }
    if (kind === frameKind.hold) {
      const hold = decodeHold(frame)
      const entry = hold && peer.queue.outgoing.find(hold.sequence)
      peer.held ??= new HeldForwards(this.#components.clock, peer.onRefilled)
      if (hold && entry) peer.held.hold(hold, entry.acceptance, entry.position > 0)
      return hold !== undefined
    }
    const sequence = decodePosition(frame)
    if (sequence === undefined) return false
    if (kind === frameKind.refuse) {
      const undelivered = peer.queue.refused(sequence)
      if (undelivered !== undefined) this.#redispatch(peer.nodeId, undelivered, true)
      return true
    }
    if (kind === frameKind.go) {
      peer.held?.release(sequence)
      this.#sender.sendWaiting(peer)
      return true
    }
    if (kind === frameKind.flush) return this.flushes.onFlush(peer, sequence)
    if (kind === frameKind.flushed) return this.flushes.onFlushed(peer, sequence)
    if (kind !== frameKind.accept && kind !== frameKind.resume) return false
    // Rewind first, so that `accept` puts refused queue offers ahead of everything that is sent again.
    if (kind === frameKind.resume) peer.queue.outgoing.rewind()
    if (!peer.queue.accept(sequence)) return false
    this.#lagging.accepted(peer)
    if (kind === frameKind.resume) {
      peer.resumed()
      this.order.resumed(peer)
      this.flushes.ask(peer)
    }
    this.#sender.sendWaiting(peer)
    this.flushes.answer(peer)
    peer.updateFull()
    return true
  }

  /** Passes an undelivered message to the listener for redispatch, then settles the message's acceptance for the forward that failed. */
  #redispatch(
    nodeId: NodeId,
    { frame, expiresAtMs, acceptance, attempt, publisher }: Undelivered,
    wasRefused: boolean,
  ): void {
    if (acceptance instanceof TracedAcceptance) acceptance.undelivered(wasRefused)
    stampPublish(frame, 1, 0) // decoding needs a valid sequence, which an unsent frame lacks
    const decoded = decodePublish(frame, 0, publisher)
    // Only a message for a shared subscription or a durable queue has a target; any other cannot be redispatched.
    if (decoded?.target !== undefined) {
      const publication = { ...decoded.publication, expiresAtMs }
      this.#onUndelivered(nodeId, publication, decoded.target, acceptance, attempt + 1, wasRefused)
    }
    acceptance?.settle()
  }

  #onCommitted(upTo: number): void {
    this.receiver.onCommitted(upTo)
    const { awaitingCommit } = this.peers
    if (awaitingCommit.size === 0) return
    for (const peer of awaitingCommit) {
      peer.queue.onCommitted(upTo)
      if (peer.queue.isDurable || peer.isHeldBack) this.#sender.sendWaiting(peer)
      if (!peer.queue.needsCommits && !peer.isHeldBack) awaitingCommit.delete(peer)
    }
  }
}
