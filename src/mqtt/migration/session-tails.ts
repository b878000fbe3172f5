/**
 * Receives the migration tails of previous owners: messages that reached them during the migration, the rest of a long
 * queue, and pending forwards from nodes that were down (PROTOCOL 5.4).
 *
 * Each message keeps its original position if possible (`TailMerger`). Invariant: every message below the position that `take` returns is
 * on disk once the journal has committed, unless it was dropped (duplicate, unsubscribed, or queue full).
 */
import type { ClientId, FencingToken, Incarnation, NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { StagedOrigin, TailMark } from '../../../core/ports/storage/session-journal.ts'
import type { ArrivingTails, TailAnswer, TailFrame } from '../../../core/ports/session-ownership.ts'
import type { SessionEstablisher } from '../connection/session-establisher.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { Session } from '../session/session.ts'
import { releaseHeld } from './arrival-waits.ts'
import type { SessionArrivals } from './session-arrivals.ts'
import {
  awaitsBacklog,
  closeFinishedTails,
  hasBacklog,
  isAwaited,
  withoutWaits,
  markOf,
  releasableTails,
} from './tail-marks.ts'
import { type MergerServices, TailMerger } from './tail-merger.ts'
import type { SessionComponents } from '../session/session-components.ts'

interface TailComponents extends SessionComponents {
  readonly arrivals: SessionArrivals
  readonly establisher: SessionEstablisher
}

type TailServices = MergerServices & Pick<MqttServices, 'journal' | 'room'>

type Peer = Pick<Member, 'nodeId' | 'state' | 'isHandingOver'>
type TailEnd = Pick<TailFrame, 'watermarks' | 'isMemberListCurrent'>

export class SessionTails implements ArrivingTails {
  readonly #services: TailServices
  readonly #components: TailComponents
  #liveIncarnations: ReadonlySet<Incarnation> = new Set()
  #peers: ReadonlyMap<NodeId, Peer> = new Map()

  constructor(services: TailServices, components: TailComponents) {
    this.#services = services
    this.#components = components
  }

  /**
   * Updates the list of other members. If a returning member has pending forwards for a session's previous owner, the session holds back
   * direct messages from all senders, because those forwards may migrate with their publishers and reach that owner through any node.
   * `liveIncarnations` includes this node's own.
   */
  setMembers(peers: readonly Peer[], liveIncarnations: readonly Incarnation[]): void {
    this.#peers = new Map(peers.map(peer => [peer.nodeId, peer]))
    const members = [...this.#peers.keys()]
    this.#liveIncarnations = new Set(liveIncarnations)
    const { waits } = this.#components
    const before = waits.peers ?? new Set(members)
    waits.peers = new Set(members)
    const back = members.filter(nodeId => !before.has(nodeId))
    if (back.length === 0) return
    for (const session of this.#components.held.loaded.values()) {
      if (session.tails.length === 0) continue
      for (const nodeId of back) session.history.awaitPendingForwards(nodeId)
    }
  }

  /**
   * Ends the tails whose previous owner has left permanently or lost its disk since it held the session (PROTOCOL 7.5). Call periodically.
   */
  endAbandoned(hasLostDataOf: (nodeId: NodeId, token: FencingToken) => boolean): void {
    const { held, waits } = this.#components
    for (const session of waits.withTails) {
      if (held.loaded.get(session.clientId) !== session) waits.withTails.delete(session)
      else if (session.departure === undefined) {
        // The wait for a backlog has no time limit while the client is offline.
        const mark = session.tails.find(
          tail => (!isAwaited(tail) || awaitsBacklog(tail)) && hasLostDataOf(tail.from, tail.token),
        )
        if (mark !== undefined) this.#end(session, mark, { watermarks: [], isMemberListCurrent: true })
      }
    }
  }

  take(clientId: ClientId, from: StagedOrigin, frame: TailFrame): TailAnswer {
    const { claims, held, arrivals, establisher, waits } = this.#components
    const { entries, end, unflushed } = frame
    if (claims.has(clientId)) return 'later'
    const expirySeconds = arrivals.expiryOf(clientId)
    if (expirySeconds !== undefined) {
      // A tail for a staged session normally means that this node owns the session but missed the result of its claim.
      // Claim again to activate it.
      void establisher.claimUnattended(clientId, expirySeconds)
      return 'later'
    }
    const session = held.get(clientId)
    const mark = session && markOf(session.tails, from)
    if (session === undefined || mark === undefined) return 'gone'
    if (session.departure !== undefined) return 'later'
    const isRouted = (session.arrival?.isRouted ?? true) && releasableTails(session.tails).includes(mark)
    if (session.arrival !== undefined) waits.awaitRoutes(session, session.arrival)
    if (entries.length > 0 && this.#lacksSpace(session, mark)) {
      if (session.arrival !== undefined) session.arrival.isTailOnTime = true
      return 'later'
    }
    if (entries.length > 0 && followsLaterBacklog(session.tails, mark)) return 'later'
    const kept = this.#follow(session, mark, frame)
    if (awaitsBacklog(mark) && kept !== mark) this.#backlogArrived(session, kept)
    if (end === 'caught-up') this.#caughtUp(session, kept, unflushed)
    else if (end === 'complete') this.#end(session, kept, frame)
    return { position: kept.position, isRouted }
  }

  whenStored(done: () => void): void {
    this.#components.commits.whenCommitted(done)
  }

  onRouted(listener: (clientId: ClientId, from: StagedOrigin) => void): void {
    this.#components.waits.onRouted(listener)
  }

  async adopt(clientId: ClientId, expiryIntervalSeconds: number, offeredBy: NodeId): Promise<boolean> {
    const { room } = this.#services
    if (room.isFull || (room.lacksHeadroom && this.#peers.get(offeredBy)?.isHandingOver === true))
      return false
    return this.#components.establisher.claimUnattended(clientId, expiryIntervalSeconds, offeredBy)
  }

  /**
   * True if a tail must stay on the previous owner. Of a backlog, a session takes one frame whenever its consumers have received the
   * previous one.
   */
  #lacksSpace(session: Session, mark: TailMark): boolean {
    const { room } = this.#services
    if (!room.lacksHeadroom) return false
    // Only an owner that is about to stop may use up this node's space with a long queue.
    const owner = this.#peers.get(mark.from)
    const isStaying = owner?.state === 'ready' || owner?.isHandingOver === true
    if (!room.isCritical && !(isStaying && session.queue.byteCount >= limits.tailFrameBytes)) return false
    const { queue } = session
    if (!session.isClient) return queue.firstFrom(0) < mark.position
    return (
      !session.isConnected ||
      (hasBacklog(mark) && queue.firstWaiting < Math.min(mark.position, queue.holdFrom))
    )
  }

  /** Merges a tail's messages into the session's queue. Returns `mark`, advanced to the next position expected from `mark.from`. */
  #follow(session: Session, mark: TailMark, { entries, end }: TailFrame): TailMark {
    // An owner that has caught up has sent its whole backlog.
    const backlogEnd = end === 'more' ? 0 : (mark.restTo ?? 0)
    const position = Math.max((entries.at(-1)?.position ?? -1) + 1, backlogEnd)
    if (position <= mark.position) return mark
    const moved = { ...mark, position }
    this.#services.journal.atomically(() => {
      const places = new TailMerger(session, mark, this.#services)
      for (const entry of entries)
        if (entry.position >= mark.position) places.follow(this.#services.journal.payloads.intern(entry))
      this.#components.orphans.leave(session, places.left)
      // The tail's final watermarks cover only messages that came directly from their origin, not from its successor or replica.
      session.history.addReceived(places.qos2Ids.filter(id => !this.#liveIncarnations.has(id.incarnation)))
      session.history.tails = session.tails.map(other => (other === mark ? moved : other))
      this.#services.journal.putSession(session.record())
    })
    session.pump()
    return moved
  }

  /** Called when part of an awaited backlog has been merged, which releases the messages up to its end. */
  #backlogArrived(session: Session, mark: TailMark): void {
    if (session.arrival !== undefined) session.arrival.isTailOnTime = true
    if (session.tails.length === 1) return releaseHeld(session)
    if (!hasBacklog(mark)) closeFinishedTails(session.queue, session.tails)
    // Commit first: after a restart with the old `tails`, other owners' messages that were already sent would count as never sent.
    this.#components.commits.whenCommitted(() => releaseHeld(session))
  }

  #caughtUp(session: Session, mark: TailMark, unflushed: readonly NodeId[]): void {
    if (mark.isPassed === true && unflushed.length === 0 && mark.unflushedNodes === undefined) return
    // A node that is offline for the previous owner can be a member here. Its pending forwards can then arrive at any time (`setMembers`).
    const awaitsSender = unflushed.some(
      nodeId => this.#peers.has(nodeId) || session.arrival?.senders.has(nodeId),
    )
    this.#components.waits.change(session, other => {
      if (other !== mark) return other
      if (awaitsSender) return { ...mark, unflushedNodes: unflushed }
      return unflushed.length > 0 ? { ...withoutWaits(mark), unflushedNodes: unflushed } : withoutWaits(mark)
    })
    if (awaitsSender && session.waitsForTails) session.arrival?.onHeld()
  }

  #end(session: Session, mark: TailMark, { watermarks, isMemberListCurrent }: TailEnd): void {
    // In an outdated list, an incarnation may have crashed, so that its successor flushed instead.
    session.history.endTail(mark, watermarks, isMemberListCurrent ? this.#liveIncarnations : new Set())
    const isLast = session.tails.length === 0
    if (isLast) this.#components.waits.settled(session) // needs the watermarks in memory
    if (!session.history.convertWatermarks()) session.saveRecord()
    // Commit first: after a restart with the old `tails`, messages already sent would count as never sent.
    this.#components.commits.whenCommitted(() => releaseHeld(session))
    if (isLast) session.unload()
    else this.#components.waits.reportRouted(session)
  }
}

/** True if a tail's late messages must wait for a later owner's backlog, which may include the late messages that precede them. */
function followsLaterBacklog(tails: readonly TailMark[], mark: TailMark): boolean {
  return mark.isPassed === true && tails.slice(tails.indexOf(mark) + 1).some(awaitsBacklog)
}
