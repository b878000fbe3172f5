import type { Coordinator } from '../../../coordination/coordinator.ts'
import { pause } from '../../../core/backoff.ts'
import type { Incarnation, NodeId } from '../../../core/ids.ts'
import type { ReplicaLedger } from '../../../core/ports/replication/replica-ledger.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import {
  machineOf,
  supportsCurrentFailover,
  workerNumberOf,
  type Member,
  type MemberReplica,
} from '../../../core/ports/membership.ts'
import type { PromotedReplicas, StoreReplication } from '../../../core/ports/replication/store-replication.ts'
import { FailedHosts } from './failed-hosts.ts'
import { isBetterHost, chooseReplicaHost, type Placed } from './replica-placement.ts'

interface ReplicaManagerPorts {
  readonly clock: Clock
  readonly logger: Logger
  readonly timeline: { now(): number }
  readonly replication: StoreReplication
  /** Absent on a promoted replica, which never promotes other replicas. */
  readonly promotedReplicas: PromotedReplicas | undefined
  readonly coordinator: Coordinator
}

/** An offline replica host is replaced after this long: sooner if it is failed over, and at once if acknowledgements require a replica. */
const HOST_OFFLINE_MS = 60_000
/** Delay before a failed-over host is replaced, since a resync would slow that failover. None if acknowledgements require a replica. */
const FAILOVER_HEAD_START_MS = 2000
/** Time allowed to a live host without progress, if acknowledgements require a replica. Otherwise `HOST_OFFLINE_MS` applies. */
const REQUIRED_HOST_STALL_MS = 15_000
/**
 * Unless `isBetterHost` holds, a replica leaves a healthy host only after another host has been preferred for this long, because a move
 * resends the whole store.
 */
const REBALANCE_AFTER_MS = 600_000
const CHECK_INTERVAL_MS = 5000
const RETIRE_RETRY_MS = 500

/** Decides where this node's replica is hosted, and starts the promotion of replicas hosted here. */
export class ReplicaManager {
  readonly #ports: ReplicaManagerPorts
  readonly #nodeId: NodeId
  /** The id, machine and zone that determine the replica host: this member's, or its host's if it is a promoted replica. */
  readonly #self: Placed
  readonly #isPromoted: boolean
  readonly #failed: FailedHosts
  #members: readonly Member[] = []
  #host: NodeId | undefined
  #hostSeenMs = 0
  /** The last time at which the current host was chosen, or no other host was preferred. */
  #hostPreferredMs = 0
  /** Wall clock time since which no replica has been in sync. */
  #behindSinceMs: number | undefined
  /** The replica status last published to the other members. */
  #published: MemberReplica = {}
  #checkTimer: Timer | undefined
  #replacing: Timer | undefined

  /** `promotedOn`: the host, if this member is a promoted replica. */
  constructor(ports: ReplicaManagerPorts, self: Placed, promotedOn?: Placed) {
    this.#ports = ports
    this.#nodeId = self.nodeId
    this.#self = { ...self, ...promotedOn }
    this.#isPromoted = promotedOn !== undefined
    const patienceMs = ports.replication.isRequired ? REQUIRED_HOST_STALL_MS : HOST_OFFLINE_MS
    this.#failed = new FailedHosts(ports.clock, patienceMs / CHECK_INTERVAL_MS)
  }

  /** Starts replication and failover detection. Call after registering, before links come up. Rejects with COORDINATION_UNAVAILABLE. */
  async begin(incarnation: Incarnation): Promise<void> {
    const { clock, timeline, coordinator, replication, promotedReplicas } = this.#ports
    await replication.restore()
    const ledger = await coordinator.openReplicaLedger()
    if (ledger === undefined) return
    if (replication.isReplicated) {
      this.#behindSinceMs = clock.wallNow()
      ledger.onChanged(() => this.#inSyncHost())
      replication.begin(incarnation, ledger, timeline)
      this.#host = ledger.possible[0]?.nodeId
      this.#hostSeenMs = this.#hostPreferredMs = clock.now()
      replication.replicateTo(this.#host)
      this.#checkTimer = clock.repeat(CHECK_INTERVAL_MS, () => {
        this.#choose(this.#hasHostFailed(ledger))
        this.#publishStatus()
      })
    } else await withdrawReplica(ledger)
    if (promotedReplicas === undefined) return
    coordinator.startFailover(
      () => replication.held(),
      replica => {
        const store = replication.release(replica)
        if (store === undefined) return
        const isGivenUp = (): boolean => coordinator.knownNodes.retired.has(replica.nodeId)
        promotedReplicas.start(replica, store, last => this.#retire(replica.nodeId, last), isGivenUp)
      },
      replica => promotedReplicas.isOwnerRunning(replica),
    )
  }

  /** Status of this node's replica; undefined before `begin`, or if the node is not replicated. */
  get status(): MemberReplica | undefined {
    if (this.#checkTimer === undefined) return undefined
    const named = this.#inSyncHost()
    if (named !== undefined) return { at: named }
    const behindSinceMs = this.#behindSinceMs ?? this.#ports.clock.wallNow()
    return {
      ...(this.#host === undefined ? {} : { at: this.#host }),
      behindSinceMs,
      ...(this.#ports.replication.isRequired && { isAwaited: true }),
    }
  }

  setMembers(members: readonly Member[]): void {
    this.#members = members
    if (this.#checkTimer === undefined) return
    this.#choose()
    const host = this.#host
    if (!members.some(({ nodeId, standIn }) => nodeId === host && standIn !== undefined)) return
    this.#replacing ??= this.#ports.clock.schedule(FAILOVER_HEAD_START_MS, () => {
      this.#replacing = undefined
      this.#choose(this.#host === host)
    })
  }

  stop(): void {
    this.#checkTimer?.cancel()
    this.#replacing?.cancel()
    this.#ports.replication.stop()
  }

  /**
   * Retires a failed node's incarnation after failover, in case the promoted replica could not, and retries until that is recorded. It
   * gives up if a later incarnation has started, such as a replacement machine with the same id, whose sessions must be kept.
   */
  async #retire(nodeId: NodeId, last: Incarnation): Promise<void> {
    const { clock, coordinator } = this.#ports
    for (;;) {
      const answer = await coordinator.knownNodes.retire(nodeId, last).catch(() => undefined)
      if (answer === 'retired' || answer === 'over') return
      await pause(clock, RETIRE_RETRY_MS)
    }
  }

  /** Updates the lag start time, and returns the host of the in-sync replica if the replica record names one. */
  #inSyncHost(): NodeId | undefined {
    const { clock, replication, coordinator } = this.#ports
    const [named] = replication.isInSync ? coordinator.replication.records.inSyncHostsOf(this.#nodeId) : []
    if (named !== undefined) this.#behindSinceMs = undefined
    else this.#behindSinceMs ??= clock.wallNow()
    return named
  }

  /** Publishes the replica status if it changed. Called only by the periodic check, because each write reaches every member. */
  #publishStatus(): void {
    const { status = {} } = this
    if (status.at === this.#published.at && status.behindSinceMs === this.#published.behindSinceMs) return
    this.#published = status
    this.#ports.coordinator.presence.describe({ copy: status })
  }

  #hasHostFailed({ possible }: ReplicaLedger): boolean {
    const { replication, logger } = this.#ports
    const host = this.#members.find(({ nodeId }) => nodeId === this.#host)
    if (
      host === undefined ||
      (replication.isInSync && possible.some(({ nodeId }) => nodeId === host.nodeId))
    ) {
      this.#failed.reset()
      return false
    }
    if (!this.#failed.recordLag(host, replication.rowsCompared)) return false
    logger.warn(
      'replication is making no progress; moving the replica to another machine if one is available',
      {
        event: 'replica.stalled',
        at: host.nodeId,
      },
    )
    return true
  }

  #choose(isGivenUp = false): void {
    const { clock, replication } = this.#ports
    const able = this.#members.filter(
      member =>
        member.standIn === undefined &&
        machineOf(member) !== machineOf(this.#self) &&
        !replication.lacksReplication(member.nodeId),
    )
    const isMixed = !this.#members.every(supportsCurrentFailover)
    const candidates = this.#failed.without(this.#isPromoted && isMixed ? [] : able)
    // `turn` spreads a machine's workers over different hosts. A promoted replica adds 1, to avoid the machine that holds the replica
    // of its own host. Older releases always use 0, so all members do while one of those is in the cluster.
    const turn = isMixed ? 0 : workerNumberOf(this.#self) + Number(this.#isPromoted)
    const next = chooseReplicaHost(this.#self, candidates, turn)
    const present = candidates.find(({ nodeId }) => nodeId === this.#host)
    const nowMs = clock.now()
    if (present !== undefined) this.#hostSeenMs = nowMs
    if (next === undefined || next.nodeId === this.#host) this.#hostPreferredMs = nowMs
    const isWaitedFor = !replication.isRequired && nowMs - this.#hostSeenMs < HOST_OFFLINE_MS
    const mayStay = !isGivenUp && (present !== undefined || isWaitedFor)
    const isUrgent = next !== undefined && present !== undefined && isBetterHost(this.#self, next, present)
    const isDue = isUrgent || nowMs - this.#hostPreferredMs >= REBALANCE_AFTER_MS
    if (this.#host !== undefined && mayStay && !isDue) return
    this.#host = next?.nodeId
    this.#failed.reset()
    this.#hostSeenMs = this.#hostPreferredMs = nowMs
    replication.replicateTo(this.#host)
  }
}

/** Withdraws an earlier incarnation's replica, which gets no more writes. Resolves when it can no longer be promoted. */
async function withdrawReplica(ledger: ReplicaLedger): Promise<void> {
  if (ledger.possible.length === 0) return
  await new Promise<void>(resolve => {
    ledger.onChanged(() => {
      if (ledger.possible.length === 0) resolve()
    })
    ledger.want(undefined)
  })
}
