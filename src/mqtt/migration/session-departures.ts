/**
 * The old owner's side of a migration (PROTOCOL 5).
 *
 * A departing session has no client and needs a new claim to get one. It stays in the routes until `withdraw`. New messages are queued
 * durably, behind those of the snapshot, until the new owner has them. The caller tracks who the new owner is. The handover waits up to
 * `ROUTED_MS` for all nodes to route to the session here: otherwise a node could send early messages directly to the new owner and later
 * ones through the tail, which reorders them. Invariant: every message accepted for the session is on this node's disk or the new owner's.
 */
import { compareTokens, type ClientId, type FencingToken, type NodeId } from '../../../core/ids.ts'
import type { PendingForward } from '../../../core/ports/routing.ts'
import { limits } from '../../../core/limits.ts'
import type { DepartureMark, QueuedRecord, SessionPart } from '../../../core/ports/storage/session-journal.ts'
import { FIRST_WILL_NUMBER, type MessageId } from '../../../core/publication.ts'
import type {
  DepartingSessions,
  FreezeAnswer,
  SessionSnapshot,
  TailPage,
} from '../../../core/ports/session-ownership.ts'
import type { QueuedMessage } from '../session/delivery-queue.ts'
import { DedupWatermarks } from './dedup-watermarks.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { SessionArrivals } from './session-arrivals.ts'
import { isShort } from './merge-limits.ts'
import { endOfGap } from './tail-marks.ts'
import type { Session } from '../session/session.ts'
import { willRecord } from '../wills/will.ts'
import type { SessionComponents } from '../session/session-components.ts'

/**
 * Maximum wait for all nodes to route to the session here: long enough for two routing digests, at their default interval, to repair a lost
 * update, and shorter than the freeze timeout (`FREEZE_MS` in session-transfer-owner.ts).
 */
const ROUTED_MS = 2000

interface DepartureComponents extends SessionComponents {
  readonly arrivals: Pick<SessionArrivals, 'isStaged'>
}

type DepartureServices = Pick<
  MqttServices,
  'journal' | 'forwarder' | 'router' | 'barrier' | 'reader' | 'repeats' | 'logger' | 'clock'
>

export class SessionDepartures implements DepartingSessions {
  readonly #services: DepartureServices
  readonly #components: DepartureComponents
  /**
   * True while a promoted replica is still checking its stored sessions against their ownership records; until then some may be stale.
   * Meanwhile `freeze` answers `busy` to a migration request, unless its token equals the stored one, which proves the session current.
   */
  isVerifying = false
  /** The monotonic time at which a new owner last stored part of a backlog that was too long for its snapshot. */
  backlogMovedAtMs = -Infinity
  /**
   * Departing sessions whose routes have never been withdrawn. Only they have received everything up to this node's watermarks. A
   * session restored as departing is not among them, since an older release did not store the withdrawal.
   */
  readonly #stillRouted = new WeakSet<Session>()
  #hasLoggedLimit = false
  #isClosed = false

  constructor(services: DepartureServices, components: DepartureComponents) {
    this.#services = services
    this.#components = components
  }

  freeze(
    clientId: ClientId,
    token: FencingToken,
    to: NodeId,
    done: (snapshot: SessionSnapshot) => void,
    mergesBacklogs = true,
  ): FreezeAnswer {
    const { held, wills, arrivals } = this.#components
    // This node may already own the staged session without knowing it, so the requester must retry until a claim has settled that.
    if (arrivals.isStaged(clientId)) return 'busy'
    const session = held.get(clientId)
    if (session?.isJournaled !== true || session.expiryIntervalSeconds === 0) return 'nothing'
    if ((this.isVerifying || session.mayBeStale) && compareTokens(session.token, token) !== 0) {
      if (session.mayBeStale) void this.#components.verification.verify(session)
      return 'busy'
    }
    session.mayBeStale = false
    if (!isOwnedUnder(session, token)) return isClaimedAgain(session, token) ? 'busy' : 'nothing'
    if (session.departure === undefined) {
      held.stopServing(session)
      wills.report(session, 'frozen')
      // The gap is for a previous owner's unforwarded messages, in case the session returns there (`gapAfterReturn`).
      const restTo = endOfGap(session.queue.nextPosition)
      session.departure = { to, nextPosition: snapshotEndOf(session, mergesBacklogs) ?? restTo, restTo }
      session.offeredBelow = session.departure.nextPosition
      session.queue.skipTo(restTo)
      session.isClaimed = false
      session.token = token
      this.#stillRouted.add(session)
      this.#services.repeats.flush(session)
    } else if (session.departure.to !== to) return 'busy'
    this.#prepareSnapshot(session, session.departure, done)
    return 'frozen'
  }

  /** Runs the waits in order, and stops without calling `done` if the departure is cancelled or replaced, or `close` is called. */
  #prepareSnapshot(
    session: Session,
    departure: DepartureMark,
    done: (snapshot: SessionSnapshot) => void,
  ): void {
    const { held, commits } = this.#components
    const isCurrent = (): boolean =>
      !this.#isClosed && session.departure === departure && held.get(session.clientId) === session
    const waits: ((next: () => void) => void)[] = [
      next => this.#whenRouted(session, next),
      next => this.#whenPublished(session, next),
      next => this.#services.forwarder.order.whenOrdered(session.clientId, departure.to, next),
      next => this.#whenWatermarksCached(session, next),
      next => this.#whenInMemory(session, departure, next),
    ]
    const proceed = (): void => {
      if (!isCurrent()) return
      const wait = waits.shift()
      if (wait !== undefined) return wait(proceed)
      this.#services.journal.putSession(session.record())
      const snapshot = this.#snapshotOf(session, departure.nextPosition)
      session.queue.pinnedBelow = departure.nextPosition
      commits.whenCommitted(() => {
        if (!isCurrent()) return
        this.#withPendingForwards(session.clientId, snapshot, whole => {
          if (isCurrent()) done(whole)
        })
      })
    }
    proceed()
  }

  /** Calls `done` when the client's messages and its due will are accepted, or are in outboxes from which they migrate too. */
  #whenPublished(session: Session, done: () => void): void {
    this.#components.wills.expedite(session.clientId, () => session.publications.whenSettled(done))
  }

  /**
   * Calls `done` when the snapshot's messages are in memory. After a recent migration, a short queue is loaded entirely, so that the
   * snapshot can list all remembered ids that are not in it.
   */
  #whenInMemory(session: Session, { nextPosition }: DepartureMark, done: () => void): void {
    const loadsAll = session.arrival !== undefined && isShort(session.queue)
    this.#services.reader.readBelow(session, loadsAll ? Infinity : nextPosition, done)
  }

  #whenWatermarksCached({ clientId, history }: Session, done: () => void): void {
    if (history.isArchived) void this.#services.journal.watermarks.prefetch(clientId).then(done)
    else done()
  }

  /** Calls `done` when all nodes route to the session on this node, or on timeout. Usually they already do. */
  #whenRouted({ clientId, token, subscriptions, tails, arrival }: Session, done: () => void): void {
    const { barrier, router, logger } = this.#services
    // `isAppliedUpTo` ignores routes restored at start-up. A member may still use those of the previous incarnation (PROTOCOL 7.1), which
    // can lack a session that had just arrived.
    const isUnconfirmed = tails.length > 0 && arrival?.isRouted === false
    if (!isUnconfirmed && barrier.isAppliedUpTo(subscriptions.addedAtMs)) return done()
    barrier.whenApplied('all', ROUTED_MS, isApplied => {
      if (!isApplied)
        logger.debug(
          'migrating a session whose routes have not reached all nodes; its messages may be reordered',
          {
            event: 'session.routes-unconfirmed',
            clientId,
            from: router.self,
            revision: token.revision,
          },
        )
      done()
    })
  }

  #snapshotOf(session: Session, nextPosition: number): SessionSnapshot {
    const { router, repeats } = this.#services
    for (const message of session.queue.waitingBetween(0, nextPosition)) repeats.migrating(session, message)
    session.history.widenGaps()
    const { watermarkGroup: _group, arrivedAfter = 0, ...record } = session.record()
    const outlived = session.outlived?.filter(incarnation => incarnation > arrivedAfter) ?? []
    const { watermarks: seen, gaps } = session.history.readWatermarks()
    const watermarks = new DedupWatermarks(seen?.list(), seen?.beyond())
    watermarks.raise(router.receivedUpTo())
    watermarks.add(router.local.receivedBeyond().filter(id => gaps?.has(id) !== true))
    watermarks.raise(outlived.map(incarnation => ({ incarnation, number: FIRST_WILL_NUMBER - 1 })))
    if (watermarks.isFull || gaps?.isFull === true) this.#logLimit(session.clientId)
    return {
      session: {
        ...record,
        watermarks: watermarks.list(),
        beyond: watermarks.beyond(),
        ...(gaps && { gaps: gaps.list() }),
      },
      parts: partsOf(session, nextPosition),
    }
  }

  #logLimit(clientId: ClientId): void {
    if (this.#hasLoggedLimit) return
    this.#hasLoggedLimit = true
    this.#services.logger.warn(
      'migrating sessions drop the deduplication state of their oldest incarnations; a retransmission of a message from that time may be duplicated or missed',
      { event: 'session.watermarks-full', clientId, incarnationsMax: limits.watermarksMax },
    )
  }

  /** Adds the client's pending forwards, if any, to the snapshot. */
  #withPendingForwards(
    clientId: ClientId,
    snapshot: SessionSnapshot,
    done: (snapshot: SessionSnapshot) => void,
  ): void {
    const reading = this.#services.forwarder.pendingForwardsOf(clientId)
    if (reading === undefined) done(snapshot)
    else
      void reading.then(forwards =>
        done({ ...snapshot, parts: [...snapshot.parts, ...forwards.map(partOf)] }),
      )
  }

  mayHandOver(clientId: ClientId, token: FencingToken, to: NodeId): boolean {
    const session = this.#components.held.get(clientId)
    if (session === undefined) return true
    if ((session.departure?.to ?? to) !== to || compareTokens(session.token, token) > 0) return false
    return session.client?.connection.publishGate?.delaysTakeover() !== true
  }

  isLeaving(clientId: ClientId, token: FencingToken): boolean {
    const session = this.#components.held.get(clientId)
    return session?.departure !== undefined && compareTokens(session.token, token) === 0
  }

  handedOver(clientId: ClientId): void {
    this.#components.held.get(clientId)?.markHandedOver()
  }

  thaw(clientId: ClientId): void {
    const session = this.#components.held.get(clientId)
    if (session?.departure === undefined) return
    if (session.departure.isHandedOver === true) {
      this.forget(clientId)
      return
    }
    session.cancelDeparture()
    session.unload()
    this.#services.journal.putSession(session.record())
    this.#components.wills.report(session, 'offline')
    this.#components.held.wentOffline(session)
  }

  tail(clientId: ClientId, position: number, messagesMax: number): TailPage {
    const session = this.#components.held.get(clientId)
    if (session === undefined) return { messages: [], hasMore: false }
    const { queue } = session
    if (queue.isLow) this.#services.reader.read(session)
    const { firstStored } = queue
    const { committed } = this.#services.journal
    const waiting = queue.waitingFrom(position, messagesMax)
    const held = waiting.findIndex(({ storeSequence }) => storeSequence > committed)
    const free = held < 0 ? waiting : waiting.slice(0, held)
    const messages = free.filter(hasPublication).filter(message => message.position < firstStored)
    for (const message of messages) this.#services.repeats.migrating(session, message)
    session.offeredBelow = Math.max(session.offeredBelow, (messages.at(-1)?.position ?? -1) + 1)
    const hasMore = held >= 0 || waiting.length === messagesMax || firstStored < Infinity
    return { messages, hasMore, isHeld: held === 0 }
  }

  tailStored(clientId: ClientId, position: number): void {
    const session = this.#components.held.get(clientId)
    if (session?.departure === undefined) return
    const [oldest] = session.queue.waitingFrom(0, 1)
    if (oldest === undefined || oldest.position >= position) return
    const { nextPosition, restTo = 0 } = session.departure
    if (nextPosition < restTo) this.backlogMovedAtMs = this.#services.clock.now()
    session.departure = { ...session.departure, nextPosition: position }
    this.#services.journal.atomically(() => {
      session.dropQueued(position)
      this.#services.journal.putSession(session.record())
    })
  }

  leaveGroups(clientId: ClientId): void {
    const session = this.#components.held.get(clientId)
    if (session?.departure !== undefined) session.subscriptions.leaveGroups()
  }

  whenFlushed(onProgress: (unflushed: readonly NodeId[]) => void): void {
    this.#services.forwarder.whenFlushed(onProgress)
  }

  withdraw(clientId: ClientId, flushedAtMs: number, done: (watermarks: readonly MessageId[]) => void): void {
    const { held, commits } = this.#components
    const session = held.get(clientId)
    if (session?.departure === undefined) return
    session.departure = { ...session.departure, isWithdrawn: true }
    this.#services.journal.putSession(session.record())
    const unroute = (): void => {
      if (held.get(clientId) !== session) return
      // Read the watermarks before withdrawing the routes, because later messages do not reach this session.
      const received = this.#stillRouted.delete(session) ? this.#services.router.receivedUpTo() : []
      this.#services.barrier.migrating(() => session.subscriptions.unroute())
      done(received)
    }
    this.#services.repeats.drain(session, flushedAtMs, () => commits.whenCommitted(unroute))
  }

  forget(clientId: ClientId, wasTaken = false): void {
    const { held, wills } = this.#components
    const session = held.get(clientId)
    if (session?.departure === undefined) return
    if (wasTaken && session.departure.isHandedOver !== true && wills.mayBeOnlyHere(session))
      wills.report(session, 'lost')
    held.end(session)
  }

  close(): void {
    this.#isClosed = true
  }
}

/**
 * Returns the position at which a long queue is split. Sent messages and the first unsent ones go in the snapshot, so
 * that the client is served quickly; the rest follow. Returns undefined if everything fits. While tails are pending, a short queue is not
 * split, so that the new owner can merge them in memory.
 */
function snapshotEndOf({ queue, tails }: Session, mergesBacklogs: boolean): number | undefined {
  if (tails.length > 0 && (isShort(queue) || !mergesBacklogs)) return undefined
  return queue.firstBeyond(Math.min(limits.snapshotMessagesMax, queue.window), limits.snapshotBytesMax)
}

/** False for a QoS 2 exchange past PUBREC, which no longer has a message. */
function hasPublication(message: QueuedMessage): message is QueuedMessage & QueuedRecord {
  return message.publication !== undefined
}

/** True if `token` equals the session's token, or is newer because this node missed the result of its own claim. */
function isOwnedUnder(session: Session, token: FencingToken): boolean {
  const order = compareTokens(session.token, token)
  return order === 0 || (order < 0 && !session.isClaimed && session.departure === undefined)
}

/**
 * True if this node claimed the session again during the departure, as when the client returns, and has not seen the result yet. `token`
 * is from the ownership record.
 */
function isClaimedAgain(session: Session, token: FencingToken): boolean {
  return session.departure !== undefined && compareTokens(session.token, token) < 0
}

function partOf(forward: PendingForward): SessionPart {
  return { type: 'pending-forward', forward }
}

/** Returns the session's current state, with the messages below `nextPosition`. */
function partsOf(session: Session, nextPosition: number): readonly SessionPart[] {
  const parts = session.subscriptions
    .records()
    .map((subscription): SessionPart => ({ type: 'subscription', subscription }))
  for (const message of session.queue.waitingFrom(0)) {
    const { publication, duplicate, position, qos, retain, subscriptionIdentifiers, target } = message
    if (position >= nextPosition) break
    const entry =
      publication === undefined
        ? ({ position, isReleased: true } as const)
        : { position, qos, retain, subscriptionIdentifiers, publication, ...(target && { target }) }
    parts.push({ type: 'entry', entry, wasSent: duplicate })
  }
  for (const { packetId, id } of session.publications.receipts())
    parts.push({ type: 'received', packetId, id })
  // The new owner derives the ids of the snapshot's messages from its queue, and would treat those in the tail as duplicates.
  for (const known of session.arrival?.notWaitingIn(session.queue) ?? [])
    parts.push({ type: 'known', ...known })
  const { will } = session
  if (will !== undefined) parts.push({ type: 'will', will: willRecord(will) })
  return parts
}
