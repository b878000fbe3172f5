/**
 * Empties a node before it stops: refuses new clients, disconnects the connected ones as fast as the cluster takes them back, and
 * migrates the remaining sessions.
 *
 * The node is drained when it has no sessions and runs no promoted replica, the current members have accepted all its forwards, they
 * have flushed theirs to it, and it has no other data that only it could provide (`AwaitedData`). Outboxes for offline nodes may remain,
 * except on a promoted replica.
 *
 * `SessionOffers` migrates the offline sessions, and no persistent session is ended. Invariant: without a target no client is disconnected,
 * unless the drain is forced.
 */
import type { ClientId, NodeId } from '../../../core/ids.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { MemberState } from '../../../core/ports/membership.ts'
import type { DrainAnswer, DrainOptions, DrainStatus } from '../../schemas/admin/node-control.ts'
import { counted } from '../../../core/plural.ts'
import type { ClientDirectory } from '../../mqtt/connection/client-directory.ts'
import type { AwaitedData } from './awaited-data.ts'
import { SessionOffers, TAIL_MS, TICK_MS, type OfferPorts } from './session-offers.ts'
import type { BrokerPorts } from '../broker-ports.ts'

/** `request`: by an operator, a shutdown or a failover. `shortage`: by `ShortageHandover`; the process keeps running. */
export type DrainCause = 'request' | 'shortage'

type DrainableClients = Pick<
  ClientDirectory,
  | 'connectionCount'
  | 'sessionCount'
  | 'expectsSessions'
  | 'hasDepartures'
  | 'departingMessageCount'
  | 'backlogMovedAtMs'
  | 'held'
  | 'holds'
  | 'setDraining'
  | 'dismiss'
>

/** The cluster membership operations that a drain uses. */
interface DrainableMember {
  /** True once the node serves clients, until it begins to stop. */
  isServing(): boolean
  /** Reachable members that accept sessions, except for this node's other workers. */
  targets(cause: DrainCause): readonly NodeId[]
  /** Offline nodes that may return. */
  absent(): readonly NodeId[]
  /** Failed nodes whose promoted replicas run here until their sessions have migrated. */
  promotedNodes(): readonly NodeId[]
  setState(state: MemberState, isHandingOver: boolean): void
  resign(): void
  resumeCampaign(): void
}

/** Counts of messages that current members have yet to accept, and of those stored for offline nodes. */
export type ForwardBacklog = Pick<DrainStatus, 'messagesForMembers' | 'messagesForGone'>

export interface DrainPorts extends OfferPorts, Pick<BrokerPorts, 'shedding'> {
  readonly clients: DrainableClients
  readonly member: DrainableMember
  readonly backlog: () => ForwardBacklog
  readonly data: Pick<AwaitedData, 'setDraining' | 'failovers' | 'describe'>
  /**
   * Calls back asynchronously. True means that every member has flushed its forwards to this node, after learning that this node has no
   * subscribers.
   */
  confirmNoTraffic(done: (isConfirmed: boolean) => void): void
}

/**
 * With `offlineSessions: 'keep'`, the least time for a client to return for its session, because it must otherwise wait for the restart.
 */
const RETURN_BEFORE_RESTART_MS = 10_000
/** A drain stalls after this long with no ready target, or with only offline nodes to wait for, unless it is forced and has clients. */
const STALLED_AFTER_MS = 3000

export class Drain {
  readonly #ports: DrainPorts
  readonly #offers: SessionOffers
  readonly #onEnded: (() => void)[] = []
  #options: DrainOptions | undefined
  #cause: DrainCause = 'request'
  #sinceMs: number | undefined
  #tick: Timer | undefined
  /** The fractional part of the last tick's allowance of clients to disconnect, carried over to the next tick. */
  #allowance = 0
  #isDrained = false
  /** The pending or successful `confirmNoTraffic` call. Undefined while this node is not empty, and after a failed call. */
  #confirmation: { isConfirmed: boolean } | undefined
  /** Monotonic time since which the drain has had no ready target, or has waited only for offline nodes. */
  #stalledSinceMs: number | undefined
  #clientsAsked = 0

  constructor(ports: DrainPorts) {
    this.#ports = ports
    this.#offers = new SessionOffers(ports, {
      options: () => this.#options,
      targets: () => ports.member.targets(this.#cause),
      onSessionLeft: () => this.#checkDrained(),
    })
  }

  get isHandover(): boolean {
    return this.#cause === 'shortage'
  }

  /** Starts a drain, or changes the options and the cause of the running one. */
  start(options: DrainOptions, cause: DrainCause = 'request'): DrainAnswer {
    const { clock, member, clients, logger } = this.#ports
    if (!member.isServing()) return { isStarted: false, refusal: 'not-serving' }
    if (!options.isForced && member.targets(cause).length === 0) return { isStarted: false, refusal: 'alone' }
    const isFirst = this.#options === undefined
    this.#options = options
    clients.setDraining(true, {
      keepsInProcess: cause === 'shortage',
      keepsSessions: options.offlineSessions === 'keep',
    })
    if (isFirst || cause !== this.#cause) {
      this.#cause = cause
      member.setState('draining', this.isHandover)
      this.#ports.data.setDraining(!this.isHandover)
    }
    if (isFirst) {
      this.#sinceMs = clock.wallNow()
      this.#clientsAsked = 0
      member.resign()
      this.#offers.start()
      this.#tick = clock.repeat(TICK_MS, () => this.#step())
      logger.info('draining: not accepting new clients', {
        event: 'drain.started',
        connections: clients.connectionCount,
        sessions: clients.sessionCount,
        ratePerSecond: options.ratePerSecond,
      })
      this.#checkDrained()
    }
    return { isStarted: true, status: this.status() }
  }

  /** Cancels the drain; the node accepts clients again. */
  cancel(): DrainStatus {
    if (this.#options !== undefined && this.#ports.member.isServing()) {
      const { clients, member, logger } = this.#ports
      this.stop()
      clients.setDraining(false)
      member.setState('ready', false)
      member.resumeCampaign()
      logger.info('drain cancelled: accepting clients again', {
        event: 'drain.cancelled',
        sessions: clients.sessionCount,
      })
    }
    return this.status()
  }

  /** Ends the drain without accepting clients again, as at shutdown. */
  stop(): void {
    this.#tick?.cancel()
    this.#ports.data.setDraining(false)
    this.#options = undefined
    this.#cause = 'request'
    this.#sinceMs = undefined
    this.#isDrained = false
    this.#confirmation = undefined
    this.#stalledSinceMs = undefined
    this.#ports.reconnects.reset()
    this.#offers.stop()
    this.#end()
  }

  /**
   * Calls back once, asynchronously, when the drain completes, is cancelled or stopped, or stalls (no ready target, or waiting for offline
   * nodes). With `offlineSessions: 'keep'`, it calls back once no connection is left and the disconnected clients have taken their
   * sessions to other nodes or are overdue.
   */
  whenEnded(listener: () => void): void {
    this.#onEnded.push(listener)
  }

  /** Call when another member asks for a session. */
  noteRequest(clientId: ClientId): void {
    if (this.#offers.isOffered(clientId)) return
    this.#offers.noteRequest()
    // Session requests are urgent during a failover. A promoted replica is recognized by its `yield` drain or, before that drain starts, by
    // not serving yet. The latter also matches any node that is starting or stopping.
    const isRecovering = this.#options?.offlineSessions === 'yield' || !this.#ports.member.isServing()
    if (isRecovering) this.#ports.shedding?.noteUrgentWork()
  }

  status(): DrainStatus {
    const { clients, member } = this.#ports
    const targets = member.targets(this.#cause)
    return {
      state: this.#options === undefined ? 'idle' : this.#isDrained ? 'drained' : 'draining',
      sinceMs: this.#sinceMs,
      ratePerSecond: this.#options?.ratePerSecond,
      connections: clients.connectionCount,
      sessions: clients.sessionCount,
      targets,
      clientsAsked: this.#clientsAsked,
      sessionsMoved: this.#offers.movedCount,
      offersRefused: this.#offers.refusedCount,
      ...this.#ports.backlog(),
      waitingFor: this.#waitingFor(targets),
    }
  }

  #waitingFor(targets: readonly NodeId[]): string | undefined {
    const { clients, backlog, member } = this.#ports
    if (this.#options === undefined || this.#isDrained) return undefined
    if (targets.length === 0) return 'another member to become ready and take the sessions'
    if (clients.sessionCount === 0) {
      const failed = member.promotedNodes()
      if (failed.length > 0) return `the failover of ${failed.join(', ')} to complete on this node`
      if (clients.expectsSessions) return 'sessions that may still arrive'
      const data = this.#awaitedData
      if (data !== undefined) return data
      const { messagesForMembers } = backlog()
      if (messagesForMembers === 0) return 'members to confirm that no messages are in flight to this node'
      return `members to accept ${counted(messagesForMembers, 'message')}`
    }
    if (this.#isMovingBacklog) return `${counted(clients.departingMessageCount, 'queued message')} to migrate`
    if (this.#awaitsOfflineNodes) {
      const names = member.absent().join(', ')
      return `offline nodes (${names}) that may have messages for ${counted(clients.sessionCount, 'migrated session')}; start them, or run: grapevine nodes forget`
    }
    if (this.#offers.retryCount === 0) return undefined
    return `members to accept ${counted(this.#offers.retryCount, 'session')} that they refused; retrying`
  }

  #step(): void {
    const options = this.#options
    if (options === undefined) return
    const targets = this.#ports.member.targets(this.#cause)
    if (targets.length > 0 || options.isForced) this.#dismiss(options, targets.length > 0)
    if (options.offlineSessions === 'keep') return this.#awaitClients(targets.length > 0)
    this.#offers.adjustPace(options)
    if (targets.length > 0) this.#offers.offerSome(targets)
    // A node that is being removed cannot finish this wait after a restart.
    const mayGiveUp = options.awaitsPayloads !== true && (this.#awaitsOfflineNodes || this.#awaitsFailover)
    const isBlocked = targets.length === 0 || mayGiveUp
    if (isBlocked && !this.#isMovingBacklog) this.#endIfStalled(options)
    else this.#stalledSinceMs = undefined
    this.#checkDrained()
  }

  /** Calls the `whenEnded` listeners once all clients are disconnected and have had time to take their sessions to another node. */
  #awaitClients(hasTarget: boolean): void {
    const { clock, clients, reconnects } = this.#ports
    if (clients.connectionCount > 0 || reconnects.reconnecting > 0 || this.#isMovingBacklog) return
    if (hasTarget && reconnects.hasWaitingSession(RETURN_BEFORE_RESTART_MS)) return
    if (clock.now() - reconnects.activeAtMs >= TAIL_MS || !clients.hasDepartures) this.#end()
  }

  #endIfStalled({ isForced }: DrainOptions): void {
    const { clock, clients } = this.#ports
    this.#stalledSinceMs ??= clock.now()
    if (isForced && clients.connectionCount > 0) return
    if (clock.now() - this.#stalledSinceMs >= STALLED_AFTER_MS) this.#end()
  }

  get #isMovingBacklog(): boolean {
    const { clock, clients } = this.#ports
    return clock.now() - clients.backlogMovedAtMs < TAIL_MS
  }

  /** True if sessions remain, the last scan found them all handed over, none is expected, and an offline node may hold their messages. */
  get #awaitsOfflineNodes(): boolean {
    const { clients, member } = this.#ports
    const haveMigrated = this.#offers.areAllHandedOver && clients.sessionCount > 0 && !clients.expectsSessions
    return haveMigrated && member.absent().length > 0
  }

  /** True if only a failover that has not begun remains. A restart notice can postpone it for minutes. */
  get #awaitsFailover(): boolean {
    return this.#confirmation !== undefined && this.#ports.data.failovers.length > 0
  }

  get #awaitedData(): string | undefined {
    return this.#ports.data.describe(this.#options?.awaitsPayloads === true)
  }

  /** Without a target no client can return, so only the rate applies. */
  #dismiss({ ratePerSecond, disconnectByMs = Infinity }: DrainOptions, hasTarget: boolean): void {
    const { clock, clients, reconnects } = this.#ports
    const allowance = this.#allowance + (ratePerSecond * TICK_MS) / 1000
    const count = Math.floor(allowance + 1e-9) // sums of fractions can fall just short of an integer
    const ticksLeft = Math.max(1, Math.floor((disconnectByMs - clock.now()) / TICK_MS))
    const perTick = clients.connectionCount / ticksLeft
    const dueForDeadline = perTick < 1 ? 0 : Math.ceil(perTick)
    const paced = hasTarget ? Math.min(count, Math.max(reconnects.available, dueForDeadline)) : count
    const dismissed = paced === 0 ? [] : clients.dismiss(paced)
    // Only the fraction carries over; other unused allowance is discarded, so that there are no bursts.
    this.#allowance = Math.max(0, allowance - count)
    this.#clientsAsked += dismissed.length
    reconnects.add(dismissed)
  }

  #checkDrained(): void {
    const { clients, backlog, member, logger } = this.#ports
    const hasSessions =
      clients.sessionCount > 0 || clients.expectsSessions || member.promotedNodes().length > 0
    const isEmpty = !hasSessions && this.#offers.outstandingCount === 0 && backlog().messagesForMembers === 0
    if (!isEmpty) this.#confirmation = undefined
    else if (this.#confirmation === undefined) this.#requestConfirmation()
    const isDrained = this.#confirmation?.isConfirmed === true && this.#awaitedData === undefined
    if (isDrained && !this.#isDrained) {
      this.#offers.forgetRetries()
      logger.info('drained: all sessions have migrated and the node is safe to stop', {
        event: 'drain.complete',
        clientsAsked: this.#clientsAsked,
        sessionsMoved: this.#offers.movedCount,
      })
    }
    this.#isDrained = isDrained
    if (isDrained) this.#end()
  }

  #requestConfirmation(): void {
    const confirmation = { isConfirmed: false }
    this.#confirmation = confirmation
    this.#ports.confirmNoTraffic(isConfirmed => {
      if (this.#confirmation !== confirmation) return
      confirmation.isConfirmed = isConfirmed
      if (isConfirmed) this.#checkDrained()
      else this.#confirmation = undefined // the next step asks again
    })
  }

  #end(): void {
    for (const listener of this.#onEnded.splice(0)) this.#ports.clock.defer(listener)
  }
}
