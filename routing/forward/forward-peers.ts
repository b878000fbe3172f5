/**
 * The registry of forwarding targets: members, offline nodes and forgotten nodes.
 *
 * It creates their queues and decides what happens to them when membership changes. A peer is removed only once it has
 * left permanently. Invariant: unless a former member left holding no sessions or was forgotten, its QoS ≥ 1
 * messages are redispatched (see `canRedispatch`) or kept, as far as its outbox has space. If more than
 * `limits.offlineNodesMax` nodes are offline, one is forgotten, but only if its outbox is empty.
 */
import { ExpirySweeper } from '../../core/expiry/expiry-sweeper.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { Member } from '../../core/ports/membership.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import { isQueueOffer } from '../local-router.ts'
import { isForGroup, qosOf, topicOf } from '../wire/forward-codec.ts'
import { ForwardPeer } from './forward-peer.ts'
import type { ForwardQueueStatus } from './forwarder-stats.ts'
import type { OutgoingForward } from './outgoing-forwards.ts'
import { Outbox, outboxBacklogs, type OutboxSweeper } from './outbox.ts'
import { PeerQueue, type OutboxLimits, type Undelivered } from './peer-queue.ts'
import { discardForwards } from './forward-discards.ts'
import type { ForwardContext } from './forward-context.ts'

export type ForwardMember = PeerAddress & Partial<Pick<Member, 'state'>>

/** Callbacks to the forwarder, which sends the queued publications. All but `onRefilled` are called synchronously. */
export interface ForwardPeersListener {
  /** Called when more of a peer's outbox has been read (some of it may have expired), a handover has freed space, or a pause has ended. */
  onRefilled(peer: ForwardPeer): void
  /** Called when a queue stops being full. */
  onRoom(): void
  /** Called with a shared-subscription message whose node is offline or unreachable, to redispatch it. */
  onTakenBack(nodeId: NodeId, undelivered: Undelivered): void
  /** Called when a node has been forgotten. */
  onForgotten(): void
  onRemoved(nodeId: NodeId): void
}

export class ForwardPeers {
  readonly #context: ForwardContext
  readonly #limits: OutboxLimits
  readonly #listener: ForwardPeersListener
  readonly #sweeper: OutboxSweeper
  /** The peers that a journal commit may concern, so that the work per commit does not grow with the cluster. */
  readonly awaitingCommit = new Set<ForwardPeer>()
  readonly #byId = new Map<NodeId, ForwardPeer>()
  /** Offline nodes, in the order in which they went offline. */
  readonly #offline = new Set<NodeId>()
  /** Live members, excluding this node. */
  members: readonly NodeId[] = []
  #isRouting = true
  /** New queues continue after the sequences of the removed ones, because a restored store can let an ended incarnation resume. */
  #lastRemovedSequence = 0

  constructor(context: ForwardContext, outboxLimits: OutboxLimits, listener: ForwardPeersListener) {
    this.#context = context
    this.#limits = outboxLimits
    this.#listener = listener
    this.#sweeper = new ExpirySweeper(
      context,
      outboxBacklogs(() => this.#isRouting),
    )
    this.#sweeper.start()
  }

  /** A live view of all peers. */
  get byId(): ReadonlyMap<NodeId, ForwardPeer> {
    return this.#byId
  }

  /** Offline nodes for which QoS ≥ 1 is spooled. Their interest must stay in the remote index. */
  get offlineNodes(): readonly NodeId[] {
    return [...this.#offline]
  }

  isMember(nodeId: NodeId): boolean {
    return this.#byId.get(nodeId)?.presence === 'member'
  }

  /** True if the node is a member and has sent RESUME on its current link. */
  isResumed(nodeId: NodeId): boolean {
    const peer = this.#byId.get(nodeId)
    return peer?.presence === 'member' && peer.isResumed
  }

  /** True if the node is a member, its link is up and it is not lagging. */
  isResponsive(nodeId: NodeId): boolean {
    const peer = this.#byId.get(nodeId)
    return peer?.presence === 'member' && peer.isResumed && !peer.queue.isDurable
  }

  /** Returns each node's queue status, for metrics and status output. */
  queues(): readonly ForwardQueueStatus[] {
    return Array.from(this.#byId.values(), peer => peer.status())
  }

  /** Loads the outboxes of this node's earlier incarnations, and deletes their obsolete messages. Call it before forwarding anything. */
  async restore(isObsolete?: (topic: string) => boolean): Promise<void> {
    this.#isRouting = false
    const { outboxJournal } = this.#context
    const outboxes = new Map<NodeId, Outbox>()
    for await (const { nodeId, record } of outboxJournal.load()) {
      const outbox = outboxes.getOrInsertComputed(nodeId, () => this.#newOutbox(nodeId))
      if (isObsolete?.(topicOf(record.frame)) === true) outboxJournal.delete(nodeId, record.position)
      else outbox.restore(record)
    }
    for (const [nodeId, outbox] of outboxes) this.#setOffline(this.#add(nodeId, 0, outbox))
  }

  /** Replaces the members. A departed one is marked offline, or forgotten if it left holding no sessions and its queue is all in memory. */
  setMembers(members: readonly ForwardMember[]): void {
    const now = new Set(members.map(({ nodeId }) => nodeId))
    this.members = [...now]
    for (const peer of this.#byId.values()) {
      if (peer.presence === 'member' && !now.has(peer.nodeId)) this.#onGone(peer)
    }
    for (const { nodeId, incarnation, state } of members) {
      const peer = this.#byId.get(nodeId) ?? this.#add(nodeId, incarnation)
      peer.isDraining = state === 'draining'
      if (peer.joined(incarnation)) this.#offline.delete(nodeId)
    }
  }

  /** Starts spooling for a node that went offline before this process saw it as a member. Returns false if the node is already known. */
  expectBack(nodeId: NodeId): boolean {
    if (this.#byId.has(nodeId)) return false
    this.#setOffline(this.#add(nodeId, 0))
    return true
  }

  /** Stops spooling for a node until it rejoins, and passes it to `empty`. Does nothing and returns false if the node is a member. */
  forget(nodeId: NodeId, hasLostSessions = true): boolean {
    const peer = this.#byId.get(nodeId)
    if (peer?.presence === 'member') return false
    if (peer !== undefined) this.#forget(peer, hasLostSessions)
    return true
  }

  /** Removes a forgotten node whose incarnations have all ended. Returns false until `empty` has emptied its queue. */
  remove(nodeId: NodeId): boolean {
    const peer = this.#byId.get(nodeId)
    if (peer?.presence !== 'forgotten' || peer.queue.count > 0) return false
    this.#lastRemovedSequence = Math.max(this.#lastRemovedSequence, peer.queue.outgoing.lastSequence)
    this.#byId.delete(nodeId)
    this.awaitingCommit.delete(peer)
    this.#listener.onRemoved(nodeId)
    return true
  }

  /**
   * Empties the in-memory window of a forgotten node's queue, and reads the next part of its outbox. Shared-subscription
   * messages go to `onTakenBack`, unless `mayBeDelivered` is true and the node did not announce its departure.
   * All other messages are discarded, including queue offers, which no other node can take. Does nothing between
   * `restore` and `startRouting`.
   */
  empty(peer: ForwardPeer): void {
    const { nodeId, queue } = peer
    if (!this.#isRouting) return
    const discarded = queue.abandon(
      // A node sends its due ACCEPTs before it announces its departure, so the rest is treated as undelivered.
      entry => isForSharedSubscription(entry) && (peer.isLeaving || !mayBeDelivered(entry)),
      undelivered => this.#listener.onTakenBack(nodeId, undelivered),
    )
    if (peer.hasLostSessions) {
      discardForwards({ ...this.#context, nodeId }, 'node-forgotten', discarded)
      peer.discardedCount += discarded.length
    }
    peer.updateFull()
    queue.refill()
    if (queue.count > 0 || peer.discardedCount === 0) return
    this.#context.logger.warn('discarded the undelivered messages of a forgotten node', {
      event: 'outbox.discarded',
      nodeId,
      count: peer.discardedCount,
    })
    peer.discardedCount = 0
  }

  /** Call once the routing index is complete. Until then, restored outboxes of forgotten nodes are not emptied. */
  startRouting(): void {
    this.#isRouting = true
    for (const peer of this.#byId.values()) if (peer.presence === 'forgotten') this.empty(peer)
  }

  /** Moves a lagging peer's queue to disk. If the peer is unreachable, the messages that pass `canRedispatch` are redispatched. */
  makeDurable(peer: ForwardPeer): void {
    const { nodeId, queue } = peer
    const shared = peer.isResumed ? [] : queue.takeBack(canRedispatch)
    queue.makeDurable()
    peer.updateFull()
    for (const undelivered of shared) this.#listener.onTakenBack(nodeId, undelivered)
  }

  /** Stops the lag timers and outbox reads. Outboxes stay on disk for the next incarnation. */
  stop(): void {
    this.#sweeper.stop()
    for (const peer of this.#byId.values()) {
      peer.cancelWatch()
      peer.queue.stop()
    }
  }

  #newOutbox(nodeId: NodeId): Outbox {
    return new Outbox(nodeId, this.#context.outboxJournal, this.#sweeper)
  }

  #add(nodeId: NodeId, incarnation: Incarnation, outbox = this.#newOutbox(nodeId)): ForwardPeer {
    const onRefilled = (): void => this.#listener.onRefilled(peer)
    const onSpooling = (): void => void this.awaitingCommit.add(peer)
    const components = { ...this.#context, nodeId, limits: this.#limits, onSpooling }
    const queue = new PeerQueue(components, outbox, onRefilled)
    const peer = new ForwardPeer(nodeId, incarnation, queue, onRefilled, () => this.#listener.onRoom())
    queue.outgoing.lastSequence = this.#lastRemovedSequence
    this.#byId.set(nodeId, peer)
    if (queue.needsCommits) onSpooling()
    return peer
  }

  #onGone(peer: ForwardPeer): void {
    const { nodeId } = peer
    if (peer.isLeaving && peer.queue.isInMemory) {
      this.#forget(peer, false)
      return
    }
    peer.cancelWatch()
    const shared = peer.queue.takeBack(canRedispatch)
    this.#setOffline(peer)
    for (const undelivered of shared) this.#listener.onTakenBack(nodeId, undelivered)
    this.#context.logger.info('a member is offline: messages for its sessions are spooled until it returns', {
      event: 'member.offline',
      nodeId,
      kept: peer.queue.outbox.count,
    })
  }

  #setOffline(peer: ForwardPeer): void {
    peer.markOffline()
    this.#offline.add(peer.nodeId)
    if (this.#offline.size <= limits.offlineNodesMax) return
    const evicted = [...this.#offline].find(other => this.#byId.get(other)?.queue.count === 0)
    if (evicted === undefined) return
    this.forget(evicted)
    this.#context.logger.warn(
      'too many nodes are offline: messages are no longer spooled for this one; remove retired nodes with grapevine nodes forget',
      { event: 'outbox.too-many-nodes', nodeId: evicted },
    )
  }

  #forget(peer: ForwardPeer, hasLostSessions: boolean): void {
    peer.hasLostSessions = hasLostSessions
    this.#offline.delete(peer.nodeId)
    peer.forgotten()
    this.empty(peer)
    this.#listener.onForgotten()
  }
}

function isForSharedSubscription({ frame }: OutgoingForward): boolean {
  return isForGroup(frame) && !isQueueOffer(frame)
}

/**
 * True for a shared-subscription message that is only in memory and may be redispatched. A queue offer keeps its place, so that it stays
 * ahead of its publisher's later messages, unless it was refused and has nothing left to deliver.
 */
function canRedispatch(entry: OutgoingForward): boolean {
  if (entry.position > 0) return false
  return isQueueOffer(entry.frame) ? entry.isRefused : isForGroup(entry.frame) && !mayBeDelivered(entry)
}

/** True for a QoS 2 message that this process has sent. Redispatching it could deliver it to two members [MQTT-4.8.2-5]. */
function mayBeDelivered({ frame, isSent }: OutgoingForward): boolean {
  return isSent && qosOf(frame) === 2
}
