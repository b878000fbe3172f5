import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { ForwardQueueStatus } from './forwarder-stats.ts'
import type { HeldForwards } from './held-forwards.ts'
import type { PeerQueue } from './peer-queue.ts'

/** The state of the PROBE exchange with a peer (qos0-order.ts). The numbers are tokens. */
function newProbes() {
  return {
    /** True if the link has carried a QoS 0 forward since the last probe was due. */
    isNeeded: false,
    /** This node's latest probe that is due, that has been sent, that the peer has confirmed, and that was reported as stalled. */
    wanted: 0,
    sent: 0,
    confirmed: 0,
    reported: 0,
    /** The peer's latest probe that has arrived, and that has been confirmed. */
    received: 0,
    answered: 0,
    /** The peer's QoS 0 forwards are dropped until this probe of its own arrives. */
    discardUntil: 0,
  }
}

/**
 * A node that this node forwards to or spools for. The object outlives membership, so that sequences continue if the
 * node returns.
 *
 * Invariant: only `joined`, `markOffline` and `forgotten` change its presence. Independently, queued messages are sent only between
 * `resumed` and `unlinked`.
 */
export class ForwardPeer {
  /** `away`: the node is offline and its messages are spooled. `forgotten`: nothing is spooled. */
  presence: 'member' | 'away' | 'forgotten' = 'member'
  readonly nodeId: NodeId
  incarnation: Incarnation
  readonly queue: PeerQueue
  /** True once the peer has said on this link which sequence it last accepted (RESUME). QoS ≥ 1 messages are not sent before that. */
  isResumed = false
  /** True if this incarnation announced that it is leaving and holds no sessions. */
  isLeaving = false
  /** True if the node was forgotten while it may have had sessions. Otherwise no session needs the messages that are left for it. */
  hasLostSessions = false
  /** True if the member was last seen draining, as it does before a planned restart. */
  isDraining = false
  /**
   * State of the FLUSH exchange (see flush-rounds.ts). `flushed` is the latest round that the peer answered. `asked` is the round
   * of this node's outstanding request, or equals `flushed` if there is none. `token` is the peer's unanswered request (0 if none), and
   * `end` is `queue.end` when that request arrived. `relayed` is the latest round requested through the relay, and `wanted` the latest
   * one that concerns only this peer.
   */
  readonly flush = { asked: 0, flushed: 0, token: 0, end: 0, relayed: 0, wanted: 0 }
  /** True if the current link may have carried QoS 0 forwards. They are not acknowledged, so FLUSHED must follow them on the link. */
  hasSentQos0 = false
  probes = newProbes()
  /** `queue.isFull` as of the last `updateFull`. */
  isFull = false
  /** True if the next message must wait for a journal commit. */
  isHeldBack = false
  /** Publications discarded since the node was forgotten, and not logged yet. */
  discardedCount = 0
  /** Forwards for which the peer reported a slow subscriber (HOLD). Each pauses its publisher or the outbox. Created on first use. */
  held: HeldForwards | undefined
  /** Calls `ForwardPeersListener.onRefilled`. */
  readonly onRefilled: () => void
  readonly #onRoom: () => void
  /** Detects that the peer is lagging; see `watchLag`. */
  #lagTimer: Timer | undefined

  /** `updateFull` calls `onRoom` when the queue stops being full. */
  constructor(
    nodeId: NodeId,
    incarnation: Incarnation,
    queue: PeerQueue,
    onRefilled: () => void,
    onRoom: () => void,
  ) {
    this.nodeId = nodeId
    this.incarnation = incarnation
    this.queue = queue
    this.onRefilled = onRefilled
    this.#onRoom = onRoom
  }

  /** True while the peer's QoS 0 forwards may be older than messages that their publisher has sent through another node. */
  get isOvertaken(): boolean {
    return this.probes.received < this.probes.discardUntil
  }

  /** Refreshes `isFull`. Call after every change that may have filled the queue or freed space. */
  updateFull(): void {
    const { isFull } = this.queue
    if (isFull === this.isFull) return
    this.isFull = isFull
    if (!isFull) this.#onRoom()
  }

  /** Marks the node as a member; returns false if it already was. A new incarnation inherits the queue. */
  joined(incarnation: Incarnation): boolean {
    if (this.incarnation !== incarnation) {
      this.incarnation = incarnation
      this.isResumed = this.isLeaving = false
      this.probes = newProbes()
      this.#cancelFlushes()
    }
    if (this.presence === 'member') return false
    this.presence = 'member'
    this.queue.setOffline(false)
    return true
  }

  /** Marks the node as offline: its messages are spooled until it returns. */
  markOffline(): void {
    this.presence = 'away'
    this.queue.setOffline(true, this.isDraining)
    this.updateFull()
  }

  /** Stops spooling. `ForwardPeers.empty` disposes of what is queued. */
  forgotten(): void {
    this.presence = 'forgotten'
    this.cancelWatch()
  }

  /** Called on RESUME: allows sending, and rewinds the queue so that unaccepted publications are sent again. */
  resumed(): void {
    this.queue.outgoing.rewind()
    this.isResumed = true
  }

  unlinked(): void {
    this.hasSentQos0 = false
    this.probes = newProbes()
    this.isResumed = false
    this.held?.releaseAll()
    this.#cancelFlushes()
  }

  /** Cancels the outstanding FLUSH requests in both directions. This node's request is repeated on the next link. */
  #cancelFlushes(): void {
    this.flush.asked = Math.min(this.flush.asked, this.flush.flushed)
    this.flush.token = 0
  }

  /** Starts a timer that calls `onLagging` if the oldest publication exceeds the accept timeout while the queue is not in durable mode. */
  watchLag(clock: Clock, onLagging: (peer: ForwardPeer) => void): void {
    if (this.#lagTimer !== undefined) return
    const { msUntilLagging } = this.queue
    if (msUntilLagging === undefined) return
    // Wait a minimum time: a floating-point remainder could be too small to advance the clock.
    this.#lagTimer = clock.schedule(Math.max(1, msUntilLagging), () => {
      this.#lagTimer = undefined
      if (this.queue.msUntilLagging === 0) onLagging(this)
      else this.watchLag(clock, onLagging)
    })
  }

  status(): ForwardQueueStatus {
    const { nodeId, queue, presence } = this
    return {
      nodeId,
      presence,
      waiting: queue.count,
      isThroughOutbox: queue.isDurable,
      isFull: queue.isFull,
      outboxMessages: queue.outbox.count,
      outboxBytes: queue.outbox.byteCount,
    }
  }

  cancelWatch(): void {
    this.#lagTimer?.cancel()
    this.#lagTimer = undefined
  }
}
