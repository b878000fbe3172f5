/**
 * Controls how long a migrated session waits for its tails: the messages that its previous owners still forward. Direct
 * messages (routed straight to this node) are held until those owners have caught up.
 *
 * A session waits while the holders of its older messages are members, up to `limits.tailWaitMs` (PROTOCOL 5.8). Afterwards the remaining
 * tail is delivered out of order, which is counted. Message ids are remembered until the last tail has ended, and some for `REMEMBER_MS`
 * longer.
 */
import type { ClientId, NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { StagedOrigin, TailMark } from '../../../core/ports/storage/session-journal.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { CommitWaiters } from '../session/commit-waiters.ts'
import type { Session } from '../session/session.ts'
import { SessionArrival, type IdBudget } from './arrival-state.ts'
import {
  awaitsPendingForwards,
  directFrom,
  withoutWaits,
  isAwaited,
  heldFrom,
  awaitsBacklog,
  overtakableTails,
  releasableTails,
} from './tail-marks.ts'

const CHECK_INTERVAL_MS = 1000
/**
 * Shorter limits than `limits.tailWaitMs`. `absentMs` applies once the holder has left the cluster, and covers a quick restart or failover.
 * `fullMs` applies if holding more messages could cause drops.
 */
const GRACE = { absentMs: 5000, fullMs: 2000 }
const ORDERED_QUEUE_GRACE = { absentMs: 10_000, fullMs: 10_000 }
/** How long message ids above the deduplication watermarks are remembered after the last migration tail has ended. */
const REMEMBER_MS = 60_000
/** Timeout of one wait for all nodes to apply a migrated session's routes. The old owner keeps its routes until a wait succeeds. */
const BARRIER_MS = 5000
const BARRIER_PAUSE_MS = 500

type WaitServices = Pick<MqttServices, 'barrier' | 'clock' | 'journal' | 'logger' | 'router' | 'stats'>

export class ArrivalWaits {
  /** The other cluster members; undefined until the first membership update. */
  peers: ReadonlySet<NodeId> | undefined
  /** The sessions with pending tails. One that has ended or migrated stays until `SessionTails.endAbandoned` is called. */
  readonly withTails = new Set<Session>()
  readonly #services: WaitServices
  readonly #commits: CommitWaiters
  readonly #budget: IdBudget = { left: limits.tailIdsTotalMax }
  #isStopped = false
  #notifyRouted: (clientId: ClientId, from: StagedOrigin) => void = () => undefined

  constructor(services: WaitServices, commits: CommitWaiters) {
    this.#services = services
    this.#commits = commits
  }

  /** Cancels all timers. Called before the journal is closed. */
  stop(sessions: Iterable<Session>): void {
    this.#isStopped = true
    for (const { arrival } of sessions) arrival?.cancelTimers()
  }

  /** Once every node routes to a migrated session here, the listener is called for each old owner whose tail is still pending. */
  onRouted(listener: (clientId: ClientId, from: StagedOrigin) => void): void {
    this.#notifyRouted = listener
  }

  /** Starts deduplicating by message id, beginning with the queued messages in memory. */
  remember(session: Session): SessionArrival {
    session.arrival?.end()
    const arrival: SessionArrival = new SessionArrival(
      this.#budget,
      () => {
        const overtakable = overtakableTails(session.tails)
        if (overtakable.length > 0) this.late(session.clientId, overtakable)
        this.#limitWait(session, arrival)
      },
      // A tail that has caught up stays open while a node is down, and repeats each new message shortly after its direct copy.
      () => session.tails.some(({ isPassed }) => isPassed === true),
    )
    for (const message of session.queue.waitingFrom(0)) arrival.addQueued(message)
    session.history.arrival = arrival
    return arrival
  }

  /** Holds back messages routed directly to this node until the previous owners' tails arrive or the wait times out. */
  hold(session: Session, arrival: SessionArrival): void {
    const last = session.tails.at(-1)
    if (last === undefined) return
    this.withTails.add(session)
    session.queue.holdFrom = heldFrom(session.tails)
    session.queue.skipTo(directFrom(last))
    for (const { unflushedNodes = [] } of session.tails)
      for (const nodeId of unflushedNodes) arrival.senders.add(nodeId)
    this.#limitWait(session, arrival)
  }

  /** Checks the session's wait periodically until it ends. Checks are counted, so that a pause of this process does not use up the wait. */
  #limitWait(session: Session, arrival: SessionArrival): void {
    if (arrival.isWaitLimited) return
    arrival.isWaitLimited = true
    let waitedMs = 0
    let absentMs = 0
    const scheduleCheck = (): void => {
      if (!this.#isStopped) arrival.waitCheck = this.#services.clock.schedule(CHECK_INTERVAL_MS, check)
    }
    const check = (): void => {
      const awaited = session.tails.filter(session.waitsForTails ? awaitsPendingForwards : isAwaited)
      if (awaited.length === 0) {
        arrival.isWaitLimited = false
        return
      }
      // While the client has yet to take the first part of a backlog, ending the wait would only cost the order.
      const isEarly = session.tails.some(awaitsBacklog) && session.queue.firstWaiting < session.queue.holdFrom
      waitedMs = isEarly || arrival.isTailOnTime ? 0 : waitedMs + CHECK_INTERVAL_MS
      arrival.isTailOnTime = false
      const absent = awaited.filter(mark => !this.#hasLiveHolder(mark))
      absentMs = isEarly || absent.length === 0 ? 0 : absentMs + CHECK_INTERVAL_MS
      const grace = session.waitsForTails ? ORDERED_QUEUE_GRACE : GRACE
      if (waitedMs >= (session.canHoldMore ? limits.tailWaitMs : grace.fullMs))
        this.#abandonWait(session, awaited)
      else if (absentMs >= grace.absentMs) this.#abandonWait(session, absent)
      scheduleCheck()
    }
    scheduleCheck()
  }

  /** True if the previous owner is a member, and so is one of the nodes whose pending forwards it awaits, if there are any. */
  #hasLiveHolder({ from, unflushedNodes }: TailMark): boolean {
    const { peers } = this
    if (peers === undefined) return true
    const isMember = (nodeId: NodeId): boolean => peers.has(nodeId) || nodeId === this.#services.router.self
    return peers.has(from) && (unflushedNodes?.some(isMember) ?? true)
  }

  /** Applies `changed` to each of `session.tails`. After the commit, releases the messages that no longer have to wait. */
  change(session: Session, changed: (mark: TailMark) => TailMark): void {
    session.history.tails = session.tails.map(changed)
    if (heldFrom(session.tails) === Infinity) session.arrival?.senders.clear()
    session.saveRecord()
    // Commit first: after a restart with the old `tails`, messages already sent would count as held and could be given new positions.
    this.#commits.whenCommitted(() => releaseHeld(session))
    if (session.tails.length > 1) this.reportRouted(session)
  }

  /** Counts and logs that newer messages may overtake those of these tails. */
  late(clientId: ClientId, tails: readonly TailMark[]): void {
    const { stats, logger } = this.#services
    stats.tailsLate++
    for (const { from, token } of tails)
      logger.debug('migrated session may receive messages out of order: those of a previous owner are late', {
        event: 'session.tail-late',
        clientId,
        from,
        revision: token.revision,
      })
  }

  /**
   * Called when the session's last migration tail has ended. Ids above the watermarks are kept for `REMEMBER_MS`,
   * because duplicates may still arrive directly from other nodes.
   */
  settled(session: Session): void {
    this.withTails.delete(session)
    const { arrival, watermarks, gaps } = session.history
    if (arrival === undefined) return
    if (watermarks !== undefined) arrival.forgetCovered(watermarks, gaps)
    const end = (): void => {
      arrival.end()
      if (session.arrival !== arrival) return
      session.history.arrival = undefined
      this.#services.journal.deleteKnown(session.clientId)
      if (!session.isConnected) session.compact()
    }
    this.#after(REMEMBER_MS, arrival, end)
  }

  /** Notifies the previous owners once all nodes route to the session on this node. */
  awaitRoutes(session: Session, arrival: SessionArrival): void {
    if (arrival.isRouted || arrival.isAwaitingRoutes) return
    arrival.isAwaitingRoutes = true
    const attempt = (): void => {
      this.#services.barrier.whenApplied('all', BARRIER_MS, isApplied => {
        arrival.isRouted = isApplied
        if (session.arrival !== arrival) return
        if (isApplied) this.reportRouted(session)
        else this.#after(BARRIER_PAUSE_MS, arrival, attempt)
      })
    }
    attempt()
  }

  /** If all nodes route to the session here, notifies the previous owners that may now give up their routes. */
  reportRouted({ clientId, tails, arrival }: Session): void {
    if (arrival?.isRouted !== true || this.#isStopped) return
    for (const { from, token } of releasableTails(tails))
      this.#notifyRouted(clientId, { nodeId: from, token })
  }

  #after(ms: number, arrival: SessionArrival, task: () => void): void {
    if (!this.#isStopped) arrival.until(this.#services.clock.schedule(ms, task))
  }

  #abandonWait(session: Session, tails: readonly TailMark[]): void {
    this.late(session.clientId, tails)
    this.change(session, mark => (tails.includes(mark) ? withoutWaits(mark) : mark))
  }
}

/** Sends the held messages that no longer have to wait for a migration tail. */
export function releaseHeld(session: Session): void {
  session.queue.holdFrom = heldFrom(session.tails)
  session.pump()
  session.client?.pendingRetained?.pump()
}
