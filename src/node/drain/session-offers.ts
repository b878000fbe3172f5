/**
 * Offers the offline sessions of a draining node to other members, as fast as those take them, and retries refused offers.
 *
 * This class only schedules; `ClusterOwnership.offer` migrates. Invariant: a session is offered to one member at a time, and never while
 * its client is connected.
 */
import type { ClusterOwnership } from '../../../coordination/cluster-ownership.ts'
import type { ClientId, NodeId } from '../../../core/ids.ts'
import type { ClientDirectory, HeldSession } from '../../mqtt/connection/client-directory.ts'
import type { DrainOptions } from '../../schemas/admin/node-control.ts'
import type { BrokerPorts } from '../broker-ports.ts'
import { DrainPace } from './drain-pace.ts'
import type { ReconnectTracker } from './reconnect-tracker.ts'

export interface OfferPorts extends Pick<BrokerPorts, 'clock' | 'logger'> {
  readonly clients: Pick<ClientDirectory, 'connectionCount' | 'sessionCount' | 'held' | 'holds'>
  readonly reconnects: ReconnectTracker
  readonly ownership: Pick<ClusterOwnership, 'offer'>
  /** Returns the member to offer a session to. It is `preferred` unless the session needs a feature that `preferred` lacks. */
  drainTarget(clientId: ClientId, preferred: NodeId, targets: readonly NodeId[]): NodeId
}

/** The drain for which the offers are made. */
interface OfferingDrain {
  /** Returns undefined while the node is not draining. */
  options(): DrainOptions | undefined
  targets(): readonly NodeId[]
  /** Called when an offer has ended, and its session was taken or is no longer held here. */
  onSessionLeft(): void
}

/** Backoff for a session whose offer was refused. */
interface Retry {
  readonly dueMs: number
  readonly delayMs: number
}

/** Interval of a drain's steps. */
export const TICK_MS = 100
/** A tick that is later than this means that the event loop is overloaded. */
const BUSY_DELAY_MS = 100
/** If more than half of the outstanding offers are older than this, their targets or the coordination store are overloaded. */
const SLOW_OFFER_MS = 750
/** With `offlineSessions: 'yield'`, offers stay slowed this long after a session request, to span the gaps between bursts of requests. */
const YIELD_MS = 1000
/** Time for a migration to finish after the new owner has taken the session. */
export const TAIL_MS = 3000
/** After `disconnectByMs`, the time for a client to return before its session is offered. */
const RETURN_NEAR_DEADLINE_MS = 3000
const RETRY_MS_MIN = 1000
const RETRY_MS_MAX = 30_000
/** Sessions scanned per call of `offerSome`, so that a large scan does not block other work. */
const SCANNED_PER_TURN_MAX = 2000

export class SessionOffers {
  /** Offers that were taken since `start`. */
  movedCount = 0
  /** Offers that were refused since `start`. */
  refusedCount = 0
  readonly #ports: OfferPorts
  readonly #drain: OfferingDrain
  #cursor: Iterator<HeldSession, unknown> | undefined
  #pace = new DrainPace()
  #lastTickMs = 0
  /** Monotonic time at which another member last requested a session that this node was not offering. */
  #requestedAtMs = -Infinity
  /** Sessions not yet handed over, as counted so far in the current scan. */
  #staying = 0
  /** Sessions not yet handed over, as counted in the last complete scan; Infinity before the first. */
  #stayed = Infinity
  /** Monotonic time at which each outstanding offer was made, oldest first. */
  readonly #offered = new Map<ClientId, number>()
  /** Monotonic time before which each session is not offered, in ascending order. */
  readonly #postponedUntilMs = new Map<ClientId, number>()
  readonly #retries = new Map<ClientId, Retry>()

  constructor(ports: OfferPorts, drain: OfferingDrain) {
    this.#ports = ports
    this.#drain = drain
  }

  get outstandingCount(): number {
    return this.#offered.size
  }

  /** Sessions that were refused, and will be offered again. */
  get retryCount(): number {
    return this.#retries.size
  }

  /** True if the last complete scan found every session handed over. */
  get areAllHandedOver(): boolean {
    return this.#stayed === 0
  }

  isOffered(clientId: ClientId): boolean {
    return this.#offered.has(clientId)
  }

  start(): void {
    this.movedCount = this.refusedCount = 0
    this.#pace = new DrainPace()
    this.#lastTickMs = this.#ports.clock.now()
  }

  /** Forgets the scan and the waits. Outstanding offers run to their end. */
  stop(): void {
    this.#cursor = undefined
    this.#staying = 0
    this.#stayed = Infinity
    this.#postponedUntilMs.clear()
    this.forgetRetries()
  }

  forgetRetries(): void {
    this.#retries.clear()
  }

  /** Call when another member asks for a session that is not being offered. */
  noteRequest(): void {
    this.#requestedAtMs = this.#ports.clock.now()
  }

  /** Call every `TICK_MS`. */
  adjustPace({ offlineSessions }: DrainOptions): void {
    const nowMs = this.#ports.clock.now()
    const isDelayed = nowMs - this.#lastTickMs > TICK_MS + BUSY_DELAY_MS
    const isYielding = offlineSessions === 'yield' && nowMs - this.#requestedAtMs < YIELD_MS
    const medianOfferMs = [...this.#offered.values()][this.#offered.size >> 1] ?? nowMs
    this.#pace.adjust(isDelayed || isYielding || nowMs - medianOfferMs > SLOW_OFFER_MS)
    this.#lastTickMs = nowMs
  }

  /** An offer before the client's return would migrate the session twice, and hide the return from the pacing of the remaining clients. */
  #awaitsClient(clientId: ClientId): boolean {
    const { clock, clients, reconnects } = this.#ports
    const outageMs = reconnects.outageMs(clientId)
    if (outageMs === undefined) return false
    if (clock.now() >= (this.#drain.options()?.disconnectByMs ?? Infinity))
      return outageMs < RETURN_NEAR_DEADLINE_MS
    return clients.connectionCount > 0 || reconnects.expects(clientId)
  }

  #postpone(clientId: ClientId): void {
    this.#postponedUntilMs.delete(clientId) // moves it to the end of the map
    this.#postponedUntilMs.set(clientId, this.#ports.clock.now() + TAIL_MS)
  }

  /**
   * Offers offline sessions, resuming any unfinished scan. Stops when the in-flight window is full, after `SCANNED_PER_TURN_MAX` sessions,
   * or at the end of a scan that began in this call.
   */
  offerSome(targets: readonly NodeId[]): void {
    const { clients, clock } = this.#ports
    const nowMs = clock.now()
    this.#expirePostponed(nowMs)
    let wraps = this.#cursor === undefined ? 1 : 0
    for (let scanned = 0; scanned < SCANNED_PER_TURN_MAX; scanned++) {
      if (this.#offered.size >= this.#pace.window) return
      this.#cursor ??= clients.held()
      const next = this.#cursor.next()
      if (next.done === true) {
        this.#cursor = undefined
        this.#stayed = this.#staying
        this.#staying = 0
        this.#pruneRetries()
        if (++wraps > 1) return
        continue
      }
      const { clientId, isConnected, departure } = next.value
      if (departure?.isHandedOver !== true) this.#staying++
      // Offering a migrating session could take it from its new owner and disconnect its client there.
      if (
        isConnected ||
        departure !== undefined ||
        this.#offered.has(clientId) ||
        this.#postponedUntilMs.has(clientId) ||
        this.#awaitsClient(clientId)
      )
        continue
      if ((this.#retries.get(clientId)?.dueMs ?? 0) > nowMs) continue
      const preferred = this.#pace.nextTarget(targets, clients.sessionCount)
      void this.#offer(clientId, this.#ports.drainTarget(clientId, preferred, targets))
    }
  }

  #expirePostponed(nowMs: number): void {
    for (const [clientId, untilMs] of this.#postponedUntilMs) {
      if (untilMs > nowMs) return
      this.#postponedUntilMs.delete(clientId)
    }
  }

  /** Drops the retries of sessions that have left this node. */
  #pruneRetries(): void {
    for (const clientId of this.#retries.keys()) {
      if (!this.#ports.clients.holds(clientId)) this.#retries.delete(clientId)
    }
  }

  async #offer(clientId: ClientId, target: NodeId): Promise<void> {
    this.#offered.set(clientId, this.#ports.clock.now())
    this.#ports.reconnects.forget(clientId)
    let isTaken = false
    try {
      isTaken = await this.#ports.ownership.offer(clientId, target)
    } finally {
      this.#offered.delete(clientId)
      this.#pace.noteAnswer()
    }
    const { clock, clients, logger } = this.#ports
    if (this.#drain.options() === undefined) return
    if (isTaken || !clients.holds(clientId)) {
      if (isTaken) this.movedCount++
      this.#retries.delete(clientId)
      this.#postpone(clientId)
      this.#drain.onSessionLeft()
      const targets = this.#drain.targets()
      if (targets.length > 0) this.offerSome(targets)
      return
    }
    this.refusedCount++
    const delayMs = Math.min(RETRY_MS_MAX, (this.#retries.get(clientId)?.delayMs ?? RETRY_MS_MIN / 2) * 2)
    this.#retries.set(clientId, { delayMs, dueMs: clock.now() + delayMs })
    logger.debug('session offer refused; retrying', {
      event: 'drain.offer-refused',
      clientId,
      to: target,
      againInMs: delayMs,
    })
  }
}
