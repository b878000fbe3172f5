/**
 * Controls how long a migrated session waits for its tails: the messages that its previous owners still forward. Direct
 * messages (routed straight to this node) are held until those owners have caught up.
 *
 * The wait times out after `HOLD_MS`; the remaining tail is then delivered out of order, which is counted. It does not time out while a
 * long queue is still arriving, or if `Session.waitsForTails` (but see `ORDERED_HOLD_MS`). Message ids are remembered until the last
 * tail has ended, and some for `REMEMBER_MS` longer.
 */
import type { ClientId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { KnownRecord, StagedOrigin, TailMark } from '../../../core/ports/storage/session-journal.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { CommitWaiters } from '../session/commit-waiters.ts'
import type { Session } from '../session/session.ts'
import { SessionArrival, type IdBudget } from './arrival-state.ts'
import {
  awaitsPendingForwards,
  directFrom,
  withoutWaits,
  heldAt,
  heldFrom,
  awaitedBacklogPosition,
} from './tail-marks.ts'

/** Logged when a session may receive messages out of order. */
export const TAIL_LATE =
  'migrated session may receive messages out of order: those of a previous owner are late'
/**
 * How long messages routed directly to this node wait for the session's previous owners to forward earlier ones. The wait is renewed while
 * a long queue is still arriving. A session that `waitsForTails` ignores this timeout and keeps waiting.
 */
const HOLD_MS = 2000
/** Timeout for an ordered queue without a connector that is waiting for a node's pending forwards to a previous owner. */
const ORDERED_HOLD_MS = 10_000
/** How long message ids above the deduplication watermarks are remembered after the last migration tail has ended. */
const REMEMBER_MS = 60_000
/** Timeout of one wait for all nodes to apply a migrated session's routes. The old owner keeps its routes until a wait succeeds. */
const BARRIER_MS = 5000
const BARRIER_PAUSE_MS = 500

type WaitServices = Pick<MqttServices, 'barrier' | 'clock' | 'journal' | 'logger' | 'stats'>

export class ArrivalWaits {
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

  /** Starts deduplicating by message id. `known`: ids to remember besides those of the queued messages in memory. */
  remember(session: Session, known: readonly KnownRecord[]): SessionArrival {
    session.arrival?.end()
    const arrival = new SessionArrival(this.#budget, () => {
      if (session.waitsForTails)
        this.#after(ORDERED_HOLD_MS, arrival, () => this.#abandonWait(session, awaitsPendingForwards))
      else this.#after(HOLD_MS, arrival, () => this.#abandonWait(session, mark => mark.heldAt !== undefined))
    })
    for (const publication of known) arrival.isRepeated(publication)
    for (const { publication } of session.queue.waitingFrom(0))
      if (publication !== undefined) arrival.isRepeated(publication)
    session.history.arrival = arrival
    return arrival
  }

  /** Holds back messages routed directly to this node until the previous owners' tails arrive or the wait times out. */
  hold(session: Session, arrival: SessionArrival): void {
    const last = session.tails.at(-1)
    if (last === undefined) return
    session.queue.holdFrom = heldFrom(session.tails)
    session.queue.skipTo(directFrom(last))
    let restAt = awaitedBacklogPosition(session.tails)
    const release = (): void => {
      const before = restAt
      restAt = awaitedBacklogPosition(session.tails)
      if (restAt !== undefined && restAt !== before) {
        this.#after(HOLD_MS, arrival, release) // a long queue is still making progress
        return
      }
      if (!session.waitsForTails) this.#abandonWait(session, mark => mark.isPassed !== true)
    }
    this.#after(HOLD_MS, arrival, release)
    for (const { owing = [] } of session.tails) for (const nodeId of owing) arrival.senders.add(nodeId)
    if (session.waitsForTails ? session.tails.some(awaitsPendingForwards) : heldAt(session.tails) < Infinity)
      arrival.onHeld()
  }

  /** Applies `changed` to each of `session.tails`. After the commit, releases the messages that no longer have to wait. */
  change(session: Session, changed: (mark: TailMark) => TailMark): void {
    session.history.tails = session.tails.map(changed)
    if (heldFrom(session.tails) === Infinity) session.arrival?.senders.clear()
    session.saveRecord()
    // Commit first: after a restart with the old `tails`, messages already sent would count as held and could be given new positions.
    this.#commits.whenCommitted(() => releaseHeld(session))
  }

  /** Counts and logs that the session may receive messages out of order. */
  late(clientId: ClientId): void {
    this.#services.stats.tailsLate++
    this.#services.logger.debug(TAIL_LATE, { event: 'session.tail-late', clientId })
  }

  /**
   * Called when the session's last migration tail has ended. Ids above the watermarks are kept for `REMEMBER_MS`,
   * because duplicates may still arrive directly from other nodes.
   */
  settled(session: Session): void {
    const { arrival, floors, gaps } = session.history
    if (arrival === undefined) return
    if (floors !== undefined) arrival.forgetCovered(floors, gaps)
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
        if (isApplied) this.#routed(session, arrival)
        else if (session.arrival === arrival) this.#after(BARRIER_PAUSE_MS, arrival, attempt)
      })
    }
    attempt()
  }

  #routed({ clientId, tails, arrival: latest }: Session, arrival: SessionArrival): void {
    arrival.isRouted = true
    if (latest !== arrival || this.#isStopped) return
    for (const { from, token } of tails) this.#notifyRouted(clientId, { nodeId: from, token })
  }

  #after(ms: number, arrival: SessionArrival, task: () => void): void {
    if (!this.#isStopped) arrival.until(this.#services.clock.schedule(ms, task))
  }

  /** Stops waiting for the selected tails, whose timeout has elapsed. */
  #abandonWait(session: Session, isSelected: (mark: TailMark) => boolean): void {
    if (!session.tails.some(isSelected)) return
    this.late(session.clientId)
    this.change(session, mark => (isSelected(mark) ? withoutWaits(mark) : mark))
  }
}

/** Sends the held messages that no longer have to wait for a migration tail. */
export function releaseHeld(session: Session): void {
  session.queue.holdFrom = heldFrom(session.tails)
  session.pump()
  session.client?.pendingRetained?.pump()
}
