import type { Coordinator } from '../../../coordination/coordinator.ts'
import { pause } from '../../../core/backoff.ts'
import type { Incarnation, NodeId } from '../../../core/ids.ts'
import type { InSyncRecord } from '../../../core/ports/replication/in-sync-record.ts'
import type { Capacity } from '../../../core/ports/capacity.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import { machineOf, workerNumberOf, type Member, type MemberReplica } from '../../../core/ports/membership.ts'
import type { PromotedReplicas, StoreReplication } from '../../../core/ports/replication/store-replication.ts'
import { HOST_OFFLINE_MS, ReplicaAssignment } from './replica-assignment.ts'
import type { Placed } from './replica-placement.ts'
import { ReplicaRequirement } from './replica-requirement.ts'
import { ReplicaSpace, type Fit } from './replica-space.ts'
import { nextReplicaStatus } from './replica-status.ts'
import type { BrokerPorts } from '../broker-ports.ts'

interface ReplicaManagerPorts extends Pick<BrokerPorts, 'clock' | 'logger'> {
  readonly room: Pick<Capacity, 'usableDiskBytes'>
  readonly timeline: { now(): number }
  readonly replication: StoreReplication
  /** Absent on a promoted replica, which never promotes other replicas. */
  readonly promotedReplicas: PromotedReplicas | undefined
  readonly coordinator: Coordinator
}

/** Time allowed to a live host without progress, if acknowledgements require a replica. Otherwise `HOST_OFFLINE_MS` applies. */
const REQUIRED_HOST_STALL_MS = 15_000
const CHECK_INTERVAL_MS = 5000
const CHECKPOINT_INTERVAL_MS = 60_000
const RETIRE_RETRY_MS = 500

/** Decides where this node's replicas are hosted, and starts the promotion of replicas hosted here. */
export class ReplicaManager {
  readonly #ports: ReplicaManagerPorts
  readonly #nodeId: NodeId
  /** The id, machine and zone that determine the replica host: this member's, or its host's if it is a promoted replica. */
  readonly #self: Placed
  readonly #isPromoted: boolean
  /** True for a promoted replica with a replication factor of 3; see `#awaitsLastReplica`. */
  readonly #protectsLastReplica: boolean
  #members: readonly Member[] = []
  /** Set by `begin`, if the node is replicated. */
  #replicaRecord: InSyncRecord | undefined
  #assignments: readonly ReplicaAssignment[] = []
  readonly #space: ReplicaSpace
  readonly #requirement: ReplicaRequirement
  /** True from when a replica stalls until one is in sync. */
  #hasStalled = false
  #isDiskStalled = false
  #status: MemberReplica = {}
  /** `Clock.now` since when at least one replica has been out of sync; undefined while all are in sync. */
  #laggingSinceMs: number | undefined
  /** The replica status last published to the other members, as JSON. */
  #published = ''
  #checkpointAtMs = -Infinity
  #checkTimer: Timer | undefined

  /** `promotedOn`: the host, if this member is a promoted replica. */
  constructor(ports: ReplicaManagerPorts, self: Placed, promotedOn?: Placed) {
    this.#ports = ports
    this.#nodeId = self.nodeId
    this.#self = { ...self, ...promotedOn }
    this.#isPromoted = promotedOn !== undefined
    this.#protectsLastReplica = this.#isPromoted && ports.replication.replicaCount > 1
    this.#space = new ReplicaSpace(ports)
    this.#requirement = new ReplicaRequirement(ports, () => this.#updateRequirement())
  }

  /** Starts replication and failover detection. Call after registering, before links come up. Rejects with COORDINATION_UNAVAILABLE. */
  async begin(incarnation: Incarnation): Promise<void> {
    const { coordinator, replication, promotedReplicas } = this.#ports
    await replication.restore()
    const replicaRecord = await coordinator.openReplicaRecord()
    if (replicaRecord === undefined) return
    if (replication.isReplicated) this.#replicate(incarnation, replicaRecord)
    else await withdrawReplicas(replicaRecord)
    if (promotedReplicas === undefined) return
    coordinator.startFailover(
      () => replication.held(),
      replica => {
        const store = replication.release(replica)
        if (store === undefined) return
        const isGivenUp = (): boolean => coordinator.knownNodes.isRetired(replica.nodeId)
        promotedReplicas.start(replica, store, last => this.#retire(replica.nodeId, last), isGivenUp)
      },
      replica => promotedReplicas.isOwnerRunning(replica),
      replica => replication.isDamaged(replica),
    )
  }

  /** Status of this node's replicas; undefined before `begin`, or if the node is not replicated. */
  get status(): MemberReplica | undefined {
    return this.#replicaRecord && this.#updateStatus()
  }

  /** How long at least one replica has been out of sync; 0 while all are in sync. */
  get lagMs(): number {
    return this.#laggingSinceMs === undefined ? 0 : this.#ports.clock.now() - this.#laggingSinceMs
  }

  setMembers(members: readonly Member[]): void {
    this.#members = members
    this.#ports.replication.setMembers(members)
    if (this.#replicaRecord === undefined) return
    this.#choose()
    for (const assignment of this.#assignments)
      if (
        members.some(
          ({ nodeId, promotedReplica }) =>
            nodeId === assignment.host?.nodeId && promotedReplica !== undefined,
        )
      )
        assignment.replaceSoon(() => this.#choose())
  }

  /**
   * While this node's disk is stalled, its replicas stay on their hosts and the last one stays listed, because a new one could not be
   * filled. The node also promotes no replica, which would fence its owner without being able to take over.
   */
  setDiskStalled(isStalled: boolean): void {
    this.#isDiskStalled = isStalled
    this.#updateRequirement()
    this.#ports.coordinator.replication.isPromotionPaused = isStalled
  }

  stop(): void {
    this.#saveCheckpoint()
    this.#checkTimer?.cancel()
    this.#requirement.stop()
    for (const assignment of this.#assignments) assignment.stop()
    this.#ports.replication.stop()
  }

  #replicate(incarnation: Incarnation, replicaRecord: InSyncRecord): void {
    const { clock, timeline, replication } = this.#ports
    const stallMs =
      replication.inSyncPolicy !== 'never' || this.#protectsLastReplica
        ? REQUIRED_HOST_STALL_MS
        : HOST_OFFLINE_MS
    this.#replicaRecord = replicaRecord
    this.#assignments = Array.from(
      { length: replication.replicaCount },
      (_, index) =>
        new ReplicaAssignment(clock, stallMs / CHECK_INTERVAL_MS, replicaRecord.possible[index]?.nodeId),
    )
    this.#space.measure(replicaRecord.possible.map(({ nodeId }) => nodeId))
    this.#updateStatus()
    replicaRecord.onChanged(() => {
      this.#updateRequirement()
      this.#updateStatus()
    })
    replication.begin(incarnation, replicaRecord, timeline)
    this.#updateRequirement()
    replication.replicateTo(this.#hosts())
    this.#checkTimer = clock.repeat(CHECK_INTERVAL_MS, () => {
      for (const assignment of this.#assignments) this.#checkProgress(assignment)
      this.#choose()
      this.#publishStatus()
      if (clock.now() - this.#checkpointAtMs >= CHECKPOINT_INTERVAL_MS) this.#saveCheckpoint()
    })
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

  #saveCheckpoint(): void {
    const { clock, replication, coordinator } = this.#ports
    const { checkpoint } = replication
    if (checkpoint === undefined) return
    this.#checkpointAtMs = clock.now()
    coordinator.replication.saveCheckpoint(checkpoint)
  }

  #hosts(): readonly (NodeId | undefined)[] {
    return this.#assignments.map(({ host }) => host?.nodeId)
  }

  /** In a cluster of fewer than three machines, a second replica without a host is not reported as missing. */
  #reportedHosts(): readonly (NodeId | undefined)[] {
    const hosts = this.#hosts()
    const machines = new Set(
      this.#members.filter(member => member.promotedReplica === undefined).map(machineOf),
    )
    const isSecondMissing = hosts.includes(undefined) && machines.size < 3
    return isSecondMissing ? [hosts.find(host => host !== undefined)] : hosts
  }

  /** A replica is reported as in sync only once the replica record names it. */
  #updateStatus(): MemberReplica {
    const { clock, replication, coordinator } = this.#ports
    const recorded = coordinator.replication.records.inSyncHostsOf(this.#nodeId)
    const inSyncHosts = replication.inSyncHosts.filter(host => recorded.includes(host))
    const isRequired = replication.inSyncPolicy === 'always' || this.#requirement.isRequired
    const state = { hosts: this.#reportedHosts(), inSyncHosts, isRequired }
    this.#status = nextReplicaStatus(this.#status, state, clock.wallNow())
    const { replicas = [this.#status] } = this.#status
    const isLagging = replicas.some(({ behindSinceMs }) => behindSinceMs !== undefined)
    this.#laggingSinceMs = isLagging ? (this.#laggingSinceMs ?? clock.now()) : undefined
    return this.#status
  }

  /** Publishes the replica status if it changed. Called only by the periodic check, because each write reaches every member. */
  #publishStatus(): void {
    const status = this.#updateStatus()
    const json = JSON.stringify(status)
    if (json === this.#published) return
    this.#published = json
    this.#ports.coordinator.presence.describe({ replica: status })
  }

  #checkProgress(assignment: ReplicaAssignment): void {
    const { replication, logger } = this.#ports
    const host = this.#members.find(({ nodeId }) => nodeId === assignment.host?.nodeId)
    if (host === undefined || this.#isDiskStalled || replication.inSyncHosts.includes(host.nodeId))
      return assignment.resetLag()
    if (!assignment.recordLag(host, replication.rowsCompared(host.nodeId))) return
    this.#hasStalled = true
    logger.warn(
      'replication is making no progress; moving the replica to another machine if one is available',
      { event: 'replica.stalled', at: host.nodeId },
    )
  }

  #choose(): void {
    if (this.#isDiskStalled) return
    const { replication } = this.#ports
    const health = this.#members.find(({ nodeId }) => nodeId === this.#self.nodeId)?.health
    const self = { ...this.#self, health }
    const candidates = this.#members.filter(
      member => member.promotedReplica === undefined && machineOf(member) !== machineOf(self),
    )
    // `turn` spreads a machine's workers over different hosts. A promoted replica adds 1, to avoid the machine that holds the replica
    // of its own host.
    const turn = workerNumberOf(self) + Number(this.#isPromoted)
    const workerCount = Math.max(
      1,
      this.#members.filter(member => machineOf(member) === machineOf(self)).length,
    )
    const fitOn = (host: Placed): Fit => this.#space.fitOn(host, workerCount)
    const resyncingHosts = candidates
      .map(({ nodeId }) => nodeId)
      .filter(host => replication.rowsCompared(host) > 0)
    this.#space.measure([...replication.inSyncHosts, ...resyncingHosts])
    for (const assignment of this.#assignments) assignment.locateHost(candidates)
    for (const assignment of this.#assignments) {
      const otherHost = this.#assignments.find(other => other !== assignment)?.host
      const isOtherInSync = candidates.some(
        ({ nodeId }) => nodeId === otherHost?.nodeId && replication.inSyncHosts.includes(nodeId),
      )
      const { inSyncPolicy } = replication
      assignment.choose({ self, candidates, turn, otherHost, isOtherInSync, inSyncPolicy, fitOn })
    }
    this.#space.forget(host => this.#deletesReplica(host))
    this.#updateRequirement()
    replication.replicateTo(this.#hosts())
  }

  /** A host that is offline keeps its replica. */
  #deletesReplica(host: NodeId): boolean {
    if (this.#hosts().includes(host)) return false
    return (
      this.#members.some(({ nodeId }) => nodeId === host) ||
      this.#ports.coordinator.knownNodes.retired.has(host)
    )
  }

  #updateRequirement(): void {
    const { replication } = this.#ports
    if (replication.inSyncPolicy === 'if-possible') {
      const isListed = this.#replicaRecord?.hasInSyncReplica === true
      // The members are not known until the links are about to come up.
      const hasHost =
        this.#members.length === 0 ? isListed : this.#assignments.some(one => this.#hasUsableHost(one))
      this.#requirement.update({ hasHost, isListed })
    }
    replication.requireReplica(
      this.#isDiskStalled || this.#requirement.isRequired || this.#awaitsLastReplica(),
    )
  }

  #hasUsableHost({ host, hasStalledEverywhere }: ReplicaAssignment): boolean {
    const member = this.#members.find(({ nodeId }) => nodeId === host?.nodeId)
    if (member === undefined || member.promotedReplica !== undefined || member.isDiskStalled === true)
      return false
    return !hasStalledEverywhere || this.#ports.replication.inSyncHosts.includes(member.nodeId)
  }

  /**
   * A promoted replica waits for its last in-sync replica, which lags while the links come up and is the only protection against a
   * second failure. It does not wait for a host that is down or has stalled, so that the failover can end on a single machine.
   */
  #awaitsLastReplica(): boolean {
    if (!this.#protectsLastReplica) return false
    const { replication, coordinator } = this.#ports
    if (replication.inSyncHosts.length > 0) this.#hasStalled = false
    const listed = this.#replicaRecord?.possible.map(({ nodeId }) => nodeId) ?? []
    const isHostUp = coordinator.members.some(
      ({ nodeId, promotedReplica }) => promotedReplica === undefined && listed.includes(nodeId),
    )
    return isHostUp && !this.#hasStalled
  }
}

/** Withdraws an earlier incarnation's replicas, which get no more writes. Resolves when none can be promoted. */
async function withdrawReplicas(replicaRecord: InSyncRecord): Promise<void> {
  if (replicaRecord.possible.length === 0) return
  await new Promise<void>(resolve => {
    replicaRecord.onChanged(() => {
      if (replicaRecord.possible.length === 0) resolve()
    })
    replicaRecord.want([])
  })
}
