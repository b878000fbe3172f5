/**
 * The receiving side of forwarding: delivers each sequence from a peer once, and acknowledges it with ACCEPT.
 *
 * Invariant: an unexpired publication is accepted only after the journal has committed what its delivery appended.
 */
import type { ClientId, Incarnation, NodeId } from '../../core/ids.ts'
import { evictOldest } from '../../core/collections/evict-oldest.ts'
import { limits } from '../../core/limits.ts'
import { oncePerTurn } from '../../core/once-per-turn.ts'
import type { PeerAddress, PeerTransport } from '../../core/ports/peer-transport.ts'
import type { RetainedSink } from '../../core/ports/retained.ts'
import type { BackPressure, PendingForward, HeldPublisher, HoldFilters } from '../../core/ports/routing.ts'
import type { Publication } from '../../core/publication.ts'
import {
  decodePublish,
  expires,
  stampPublish,
  traceContextOf,
  type ForwardedPublish,
} from '../wire/forward-codec.ts'
import { encodePosition, frameKind, PACKETS_OFFSET } from '../wire/forward-frames.ts'
import { encodeHold } from '../wire/hold-codec.ts'
import { BacklogReporter } from './backlog-reporter.ts'
import { DeferredForwards, type DeferredForward } from './deferred-forwards.ts'
import { IncomingForwards } from './incoming-forwards.ts'
import { isOvertakenWrite } from './overtaken-writes.ts'
import { DUPLICATE, type Sender } from '../local-router.ts'
import type { ForwarderComponents } from './forward-context.ts'

/** A sender that is the origin of no message id, so that `LocalRouter.deliverOnce` treats ids as relayed and checks for duplicates. */
const NO_SENDER: Sender = { nodeId: undefined, incarnation: 0 }

interface Source {
  readonly incoming: IncomingForwards
  readonly deferred: DeferredForwards
  /** True once the peer has been told on this link which sequence was last accepted (RESUME). */
  isGreeted: boolean
  /** Sequences of refused publications; the oldest are evicted. */
  readonly refused: Set<number>
  /** Refused sequences not yet reported on the current link. */
  unreported: number[]
  /** The value of `incoming.accepted` last sent in an ACCEPT or RESUME on this link. */
  reportedAccepted: number
}

export class ForwardReceiver {
  readonly stats = {
    /** Publications received from peers, excluding the retransmissions counted in `duplicates`. */
    received: 0,
    /** QoS ≥ 1 retransmissions after a link loss, which were not delivered again. */
    duplicates: 0,
    /** QoS ≥ 1 publications that had to wait because this node was low on space. */
    deferred: 0,
    /** Publications that had expired on arrival. */
    expired: 0,
    /** QoS ≥ 1 publications refused because no local member of the shared subscription could take them, or the durable queue was full. */
    refused: 0,
    /**
     * Non-retained publications for ordinary subscriptions that matched none, from a sender that has confirmed this node's interest
     * (`isKnownTo`). The usual causes are Bloom filter false positives and recent unsubscribes.
     */
    unmatched: 0,
    /** Like `unmatched`, from a sender that has not confirmed this node's interest yet and so may be forwarding every topic. */
    unmatchedUnknown: 0,
    /** Wills that were not delivered, because their client's next message had overtaken them. */
    willsSuperseded: 0,
    /** QoS 0 forwards that were dropped, because a newer write or their migrated publisher's later messages had overtaken them. */
    overtaken: 0,
  }
  /** Back-pressure from local subscribers. If undefined, remote publishers are never paused. */
  backPressure: BackPressure | undefined
  /** Stores forwarded retained messages. Set it before the transport starts; by default they are only delivered. */
  retained: RetainedSink = { apply: () => false }
  readonly reporter: BacklogReporter
  readonly #components: ForwarderComponents
  readonly #senders = new Map<NodeId, Source>()
  /** The senders with deliveries or refusals that are not reported yet, so that the work per commit does not grow with the cluster. */
  readonly #unanswered = new Map<NodeId, Source>()
  /** Schedules one cumulative ACCEPT per peer for the end of the event loop turn. */
  readonly #scheduleAccept: () => void

  constructor(components: ForwarderComponents) {
    this.#components = components
    this.reporter = new BacklogReporter(components)
    const defer = (task: () => void): void => components.clock.defer(task, 'flush')
    this.#scheduleAccept = oncePerTurn({ defer }, () => this.sendAccepts())
  }

  /** Tells the peer, once per link, the last sequence accepted from its `incarnation` (RESUME), so that it resumes after that one. */
  sendResume(nodeId: NodeId, incarnation: Incarnation): void {
    let sender = this.#senders.get(nodeId)
    if (sender?.incoming.incarnation !== incarnation) {
      sender?.deferred.clear()
      sender = {
        deferred: new DeferredForwards(this.#components.clock, forward => this.#takeDeferred(forward)),
        incoming: new IncomingForwards(incarnation),
        isGreeted: false,
        reportedAccepted: 0,
        refused: new Set(),
        unreported: [],
      }
      this.#senders.set(nodeId, sender)
      this.#unanswered.delete(nodeId)
    }
    if (sender.isGreeted) return
    // Report refusals first: RESUME accepts everything up to its sequence, after which the peer could no longer redispatch them.
    sender.unreported = [...sender.refused]
    if (!this.#sendRefusals(nodeId, sender)) return
    const { accepted } = sender.incoming
    const frame = encodePosition(frameKind.resume, accepted)
    if (!this.#components.transport.send(nodeId, 'forward', frame)) return
    sender.isGreeted = true
    sender.reportedAccepted = accepted
  }

  linkDown(nodeId: NodeId, incarnation: Incarnation): void {
    const sender = this.#senders.get(nodeId)
    if (sender?.incoming.incarnation !== incarnation) return
    sender.isGreeted = false
    sender.deferred.clear()
  }

  /** Drops the state of a peer that has left permanently. */
  remove(nodeId: NodeId): void {
    this.#senders.get(nodeId)?.deferred.clear()
    this.#senders.delete(nodeId)
    this.#unanswered.delete(nodeId)
  }

  stop(): void {
    this.reporter.stop()
    for (const { deferred } of this.#senders.values()) deferred.clear()
  }

  /**
   * Handles a PUBLISH frame. Returns false if it is malformed or `sendResume` was never called for the peer. For `isOvertaken`, see
   * `ForwardPeer`.
   */
  take(from: PeerAddress, frame: Uint8Array, publisher: ClientId, isOvertaken = false): boolean {
    const nowMs = expires(frame) ? this.#components.timeline.now() : 0
    const decoded = decodePublish(frame, nowMs, publisher)
    const sender = this.#senders.get(from.nodeId)
    if (decoded === undefined || sender === undefined) return false
    if (isOvertaken && isOrderedByLink(decoded)) {
      this.stats.overtaken++
      return true
    }
    if (decoded.sequence > 0 && this.#components.diskShare.isRefusing)
      this.reporter.reportRefusingQueues(from.nodeId, decoded.publication)
    if (decoded.sequence > 0 && (sender.deferred.count > 0 || this.#mustDefer(from, decoded, nowMs))) {
      this.stats.deferred++
      // Copy the frame, because the transport may reuse its buffer.
      sender.deferred.add({ from, frame: new Uint8Array(frame), publisher, arrivedMs: nowMs })
    } else this.#takeDecoded(from, sender, frame, decoded, nowMs)
    return true
  }

  /** True if the forward must be deferred. Also asks its sender to refuse further ones, if this node cannot hand their subscriber over. */
  #mustDefer({ nodeId }: PeerAddress, { publication, target }: ForwardedPublish, nowMs: number): boolean {
    const { room, local } = this.#components
    if (!room.isCritical || (publication.expiresAtMs ?? Infinity) <= nowMs) return false
    const backlog = local.backlogOfForward(publication, target)
    const [first] = backlog
    if (first === undefined) return false
    const isReported = this.reporter.isNeeded() && this.reporter.report(nodeId, first, publication, target)
    // A flow that is about to end may use more of the reserve. A migrated session's routes are withdrawn after its last older forward.
    const isEnding = isReported || backlog.every(({ subscriber }) => subscriber.isDeparting === true)
    return isEnding ? room.isReserveSpent : room.isDepleted
  }

  #takeDeferred({ from, frame, publisher, arrivedMs }: DeferredForward): boolean {
    const nowMs = this.#components.timeline.now()
    const decoded = decodePublish(frame, arrivedMs, publisher)!
    if (this.#mustDefer(from, decoded, nowMs)) return false
    this.#takeDecoded(from, this.#senders.get(from.nodeId)!, frame, decoded, nowMs)
    return true
  }

  #takeDecoded(
    from: PeerAddress,
    sender: Source,
    frame: Uint8Array,
    decoded: ForwardedPublish,
    nowMs: number,
  ): void {
    const { nodeId } = from
    const { journal } = this.#components
    const { incoming } = sender
    const { sequence } = decoded
    if (sequence > 0 && !incoming.isNew(sequence)) {
      this.stats.duplicates++
      return
    }
    this.stats.received++
    const isExpired = this.#takeIfExpired(from, decoded, nowMs)
    const storeSequence = this.#isTraced(frame)
      ? this.#deliverTraced(from, frame, decoded, isExpired)
      : isExpired
        ? 0
        : this.#deliver(from, decoded)
    if (sequence === 0) return
    if (this.backPressure?.isDue === true)
      this.backPressure.hold(new RemotePublisher(this.#components.transport, nodeId, sequence))
    if (storeSequence === undefined) this.#refuse(sender, sequence)
    incoming.delivered(sequence, storeSequence ?? 0, journal.committed)
    this.#unanswered.set(nodeId, sender)
    if (storeSequence === undefined || incoming.accepted === sequence) this.#scheduleAccept()
  }

  /** Delivers a PACKETS frame. Returns false at the first malformed packet, or if `sendResume` was never called for the peer. */
  takePackets(nodeId: NodeId, frame: Uint8Array, publisher: ClientId, isOvertaken = false): boolean {
    const { packets, local } = this.#components
    if (!this.#senders.has(nodeId)) return false
    const isVersion5 = frame[0] === frameKind.packets5
    let at = PACKETS_OFFSET
    do {
      const publication = packets.read(frame, at, isVersion5, publisher)
      if (publication === undefined) return false
      this.stats.received++
      if (isOvertaken) this.stats.overtaken++
      else if (local.deliverOrdinary(publication) === 0) this.#countUnmatched(nodeId)
      at = publication.packet.end
    } while (at < frame.length)
    return true
  }

  /** Delivers a pending forward for this node that arrived with its migrating publisher. Returns the journal sequence to await. */
  takePendingForward({ frame, expiresAtMs }: PendingForward, publisher: ClientId): number {
    stampPublish(frame, 1, 0)
    const decoded = decodePublish(frame, 0, publisher)
    if (decoded?.publication.id === undefined) return 0
    const publication = { ...decoded.publication, expiresAtMs }
    if (this.#takeIfExpired(NO_SENDER, { ...decoded, publication }, this.#components.timeline.now())) return 0
    return this.#deliver(NO_SENDER, { publication, target: undefined }) ?? 0
  }

  /** Returns false if the forward has not expired. */
  #takeIfExpired(from: Sender, { publication, sequence, target }: ForwardedPublish, nowMs: number): boolean {
    if (publication.expiresAtMs === undefined || publication.expiresAtMs > nowMs) return false
    this.stats.expired++
    if (sequence === 0) return true
    const { local } = this.#components
    // A forward that is sent again after a reconnect may have been delivered before it expired.
    const wasSent = target !== undefined || publication.id === undefined
    if (wasSent || !local.seen.has(publication.id)) {
      const receiver = { kind: 'from-node', name: from.nodeId ?? '' } as const
      local.discards.report({
        ...receiver,
        reason: 'expired',
        publication,
        count: 1,
        wasSent,
        isStored: true,
      })
    }
    if (target === undefined) local.deliverExpired(publication, from)
    return true
  }

  #isTraced(frame: Uint8Array): boolean {
    return frame[0] === frameKind.tracedPublish && this.#components.local.point.tracer !== undefined
  }

  /** Like `#deliver`, but records a span if a local trace matches. */
  #deliverTraced(
    from: PeerAddress,
    frame: Uint8Array,
    decoded: ForwardedPublish,
    isExpired: boolean,
  ): number | undefined {
    const { tracer } = this.#components.local.point
    const context = traceContextOf(frame)
    const { publication, sequence } = decoded
    const traced = context && tracer?.received(context, from.nodeId, sequence, publication)
    if (isExpired) {
      traced?.span.event('expired')
      if (sequence === 0) traced?.span.end()
      return 0
    }
    if (tracer === undefined || traced === undefined) return this.#deliver(from, decoded)
    const storeSequence = tracer.during(traced, () => this.#deliver(from, decoded))
    if (storeSequence === undefined) traced.span.event('refused')
    if (sequence === 0) traced.span.end()
    return storeSequence
  }

  /** Returns the journal sequence to await, or undefined if the target group or durable queue cannot take the publication here. */
  #deliver(
    from: Sender,
    { publication, target }: Pick<ForwardedPublish, 'publication' | 'target'>,
  ): number | undefined {
    const { local, journal } = this.#components
    const { id, stamp } = publication
    const entry = stamp && { ...publication, stamp }
    if (entry !== undefined && local.wills.isSuperseded(entry, from.incarnation)) {
      this.stats.willsSuperseded++
      return journal.appended
    }
    if (target !== undefined) return local.deliverToGroup(publication, target, from)
    if (entry !== undefined && isOvertakenWrite(entry, local.wills.retained)) {
      this.stats.overtaken++
      return 0
    }
    // Retain before delivering, so that later subscribers find the message and current ones receive it now.
    const before = journal.appended
    const isRetained = entry !== undefined && this.retained.apply(entry)
    const matchCount =
      id === undefined ? local.deliverOrdinary(publication, from) : local.deliverOnce(publication, id, from)
    if (matchCount === 0 && stamp === undefined && from.nodeId !== undefined)
      this.#countUnmatched(from.nodeId)
    if (matchCount > 0 && entry !== undefined) local.wills.repeatLatest(entry, this.#repeat, from.incarnation)
    // A duplicate waits for the journal too, because its first delivery may not be on disk yet.
    const { appended } = journal
    return isRetained || matchCount === DUPLICATE || appended > before ? appended : 0
  }

  readonly #repeat = (message: Publication): void => void this.#components.local.deliverOrdinary(message)

  /** Counts a forward that matched nothing, by whether the sender has confirmed that it has this node's interest. */
  #countUnmatched(nodeId: NodeId): void {
    if (this.#components.isKnownTo?.(nodeId) === false) this.stats.unmatchedUnknown++
    else this.stats.unmatched++
  }

  #refuse({ refused, unreported }: Source, sequence: number): void {
    this.stats.refused++
    unreported.push(sequence)
    refused.add(sequence)
    evictOldest(refused, limits.refusalsMax)
  }

  /** Sends pending REFUSE frames. Returns false if a send fails; the rest are then retried before any ACCEPT. */
  #sendRefusals(nodeId: NodeId, sender: Source): boolean {
    const { transport } = this.#components
    while (sender.unreported.length > 0) {
      const sequence = sender.unreported[0] as number
      if (!transport.send(nodeId, 'forward', encodePosition(frameKind.refuse, sequence))) return false
      sender.unreported.shift()
    }
    return true
  }

  onCommitted(upTo: number): void {
    if (this.#unanswered.size === 0) return
    for (const { incoming } of this.#unanswered.values()) incoming.committed(upTo)
    this.sendAccepts()
  }

  /** Sends pending ACCEPT frames. Also called when a full link has drained. */
  sendAccepts(): void {
    for (const [nodeId, sender] of this.#unanswered) {
      const { accepted } = sender.incoming
      if (!sender.isGreeted || !this.#sendRefusals(nodeId, sender) || accepted <= sender.reportedAccepted)
        continue
      const frame = encodePosition(frameKind.accept, accepted)
      if (!this.#components.transport.send(nodeId, 'forward', frame)) continue
      sender.reportedAccepted = accepted
      if (!sender.incoming.isWaiting) this.#unanswered.delete(nodeId)
      this.#components.local.point.tracer?.accepted(nodeId, accepted)
    }
  }
}

/** False for QoS 1 and 2, wills and retained writes, which have their own ordering, and for shared subscriptions, which have none. */
function isOrderedByLink({ publication: { qos, id, stamp }, target }: ForwardedPublish): boolean {
  return qos === 0 && id === undefined && stamp === undefined && target === undefined
}

/**
 * Applies backpressure to the remote publisher of one publication: HOLD pauses it, and GO resumes it. HOLD uses the
 * same ordered channel as the ACCEPT, which therefore cannot overtake it.
 */
class RemotePublisher implements HeldPublisher {
  readonly #transport: PeerTransport
  readonly #nodeId: NodeId
  readonly #sequence: number
  #count = 0

  constructor(transport: PeerTransport, nodeId: NodeId, sequence: number) {
    this.#transport = transport
    this.#nodeId = nodeId
    this.#sequence = sequence
  }

  hold(filters: HoldFilters): void {
    if (this.#count++ > 0) return
    this.#send(encodeHold({ sequence: this.#sequence, filters }))
  }

  releaseHold(): void {
    if (--this.#count === 0) this.#send(encodePosition(frameKind.go, this.#sequence))
  }

  /** A failed send is not retried; if GO is lost, the other node resumes the publisher after a timeout. */
  #send(frame: Uint8Array): void {
    this.#transport.send(this.#nodeId, 'forward', frame)
  }
}
