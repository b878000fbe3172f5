/**
 * Cluster coordination for one node: membership, leadership and session ownership over one coordination store.
 *
 * This file wires the components in dependency order, drives the node's lifecycle and fans out shared events. It does
 * not open links (an `onMembersChanged` listener updates the transport) and closes neither the store nor the transport.
 */
import { PROTOCOL_LEVEL } from '../core/capabilities.ts'
import { errorMessage, type GrapevineError } from '../core/errors.ts'
import type { ClientId, Incarnation, NodeId } from '../core/ids.ts'
import { limits } from '../core/limits.ts'
import type { InSyncRecord } from '../core/ports/replication/in-sync-record.ts'
import {
  configuredIdOf,
  type Member,
  type MemberDescription,
  type MemberLoad,
} from '../core/ports/membership.ts'
import type { HostedReplica, PromotedReplicas } from '../core/ports/replication/store-replication.ts'
import { ClusterOwnership } from './cluster-ownership.ts'
import type { CoordinatorOptions, CoordinatorPorts } from './coordinator-options.ts'
import { isNameOf } from './replication/node-name.ts'
import { ReplicationCoordinator } from './replication/replication-coordinator.ts'
import { LeaderDuties } from './leader/leader-duties.ts'
import type { PublishWill } from './wills/due-will.ts'
import { Leadership } from './leader/leadership.ts'
import { KnownNodes } from './members/known-nodes.ts'
import { LoadReport } from './members/load-report.ts'
import { Membership } from './members/membership.ts'
import { shortened } from './members/node-lease.ts'
import { Presence } from './members/presence.ts'
import { leftMeanwhile, Registration } from './members/registration.ts'
import { RouteRecords } from './members/route-records.ts'
import { UnseenIncarnations } from './members/unseen-incarnations.ts'
import { clusterTooOld } from './members/unsupported-members.ts'
import { ModeDriver } from './mode/mode-driver.ts'
import { ModeFollower } from './mode/mode-follower.ts'
import { PeerLeases } from './peer-leases/peer-leases.ts'
import { StoreIsolation } from './peer-leases/store-isolation.ts'
import { coordinationKeys } from './records/keys.ts'
import { ClusterEpoch } from './store/cluster-epoch.ts'
import { observeRevisions } from './store/observed-store.ts'
import { withRetries } from './store/store-calls.ts'
import { SessionChannel } from './transfer/session-channel.ts'

/** Receives cluster events between `join` and `leave`. */
export interface CoordinatorListener {
  /** Called with the live members, including this node, sorted by node id. */
  onMembersChanged?(members: readonly Member[]): void
  /** Called when `knownNodes` may have changed. `absentNodes` also changes with the members, without this call. */
  onKnownNodesChanged?(): void
  /** Called when `unseen.list` has changed. */
  onUnseenChanged?(): void
  onLeaderChanged?(leader: NodeId | undefined): void
  /** Called when this node must stop acknowledging. `reason` is for operators. */
  onSuspended?(reason: string): void
  /**
   * Called when a suspension ends, or when the node has lost sessions without being suspended. The listed sessions were taken over
   * or ended meanwhile and have been surrendered. `hasReregistered` is true if the node had to re-register.
   */
  onResumed?(lostClientIds: readonly ClientId[], hasReregistered: boolean): void
  /** Called when another process or a failover has taken this node's id. This process stays suspended permanently and should stop. */
  onFailed?(error: GrapevineError): void
}

export class Coordinator {
  /** Returns the sequence of this node's announced interest. Routing sets it. */
  interestSequence = (): number => 0
  readonly channel: SessionChannel
  readonly epoch: ClusterEpoch
  readonly peerLeases: PeerLeases
  readonly presence: Presence
  readonly isolation: StoreIsolation
  readonly knownNodes: KnownNodes
  readonly unseen: UnseenIncarnations
  /** The cluster's subscription mode. Known once the node has joined. */
  readonly mode: ModeFollower
  /** Each incarnation's subscription filters in the coordination store, used in subscription mode `etcd`. */
  readonly routes: RouteRecords
  readonly duties: LeaderDuties
  readonly replication: ReplicationCoordinator
  readonly leadership: Leadership
  readonly ownership: ClusterOwnership
  readonly renewIntervalMs: number
  readonly #ports: CoordinatorPorts
  readonly #options: CoordinatorOptions
  readonly #registration: Registration
  readonly #load: LoadReport
  readonly #membership: Membership
  readonly #listeners: CoordinatorListener[] = []
  #publishWill: PublishWill | undefined
  #isJoined = false
  #isPending = false
  #hasLeft = false

  constructor(ports: CoordinatorPorts, options: CoordinatorOptions) {
    const { transport, clock, storeSize } = ports
    const { cluster, nodeId, dataDirId, lockId, isRenamed = false } = options
    const { leaseTtlMs, failoverAfterMs = leaseTtlMs, initialMode = 'gossip' } = options
    const lease = options.isReplicated === true ? shortened(options, failoverAfterMs) : options
    this.renewIntervalMs = lease.renewIntervalMs
    this.#ports = ports
    this.#options = options
    const keys = coordinationKeys(cluster)
    const store = observeRevisions(ports.store, () => this.epoch.onRegressed())
    const channel = (this.channel = new SessionChannel(transport, clock))
    const context = { ...ports, store, keys, nodeId, channel }

    // Components for this node's own membership.
    const epoch = (this.epoch = new ClusterEpoch({
      ...context,
      revision: store.revision,
      onReplaced: reason => this.presence.onStoreReplaced(reason),
      onClaimed: () => this.replication.epochChanged(),
    }))
    this.replication = new ReplicationCoordinator({ ...context, epoch, dataDirId, isRenamed })
    const registration = (this.#registration = new Registration({
      ...context,
      diskAuthority: this.replication.diskAuthority,
      dataDirId,
      lockId,
      interestSequence: () => this.interestSequence(),
    }))
    const terms = { peerLeaseMs: leaseTtlMs, askedMs: lease.leaseTtlMs, marginMs: lease.leaseMarginMs }
    const isOver = (id: NodeId, incarnation: Incarnation): boolean => this.knownNodes.isOver(id, incarnation)
    const leaseContext = {
      ...context,
      epoch,
      registration,
      isOver,
      hasStoreLease: (): boolean => this.presence.registration !== undefined,
      onExtended: (): void => this.presence.onPeerLeasesExtended(),
      onLapsed: (): void => this.#membership.dropLapsed(),
    }
    const peerLeases = (this.peerLeases = new PeerLeases(leaseContext, terms))
    const { grantor, requester, mayTakeFrom } = peerLeases
    this.isolation = new StoreIsolation({
      ...context,
      delayMs: leaseTtlMs / 2,
      members: () => this.members,
      isRegistered: member => this.#membership.isRegistered(member),
      peerLeases,
    })
    const presenceContext = { ...context, epoch, clock: ports.systemClock ?? clock }
    const presence = (this.presence = new Presence(presenceContext, lease, registration, requester, {
      onSuspended: reason => this.#emit(listener => listener.onSuspended?.(reason)),
      onResumed: (lost, hasReregistered) => {
        this.ownership.resumed(lost)
        this.#emit(listener => listener.onResumed?.(lost, hasReregistered))
      },
      onStoreRecovered: () => this.#membership.dropLapsed(),
      onChecked: () => this.isolation.check(this.presence.isOnPeerLeases),
      onFailed: error => this.#emit(listener => listener.onFailed?.(error)),
    }))
    this.#load = new LoadReport(clock, change => presence.describe(change))

    // Components that track the other nodes.
    const membership = (this.#membership = new Membership(context, {
      onRegistered: (member, revision) => {
        grantor.onRegistered(member, revision)
        this.knownNodes.onRegistered(member, revision)
      },
      staysWithoutKey: (id, incarnation) =>
        !(this.knownNodes.retired.has(id) && this.knownNodes.isOver(id, incarnation)) &&
        (grantor.isGranted({ nodeId: id, incarnation }) || (presence.isStoreSlow && transport.isUp(id))),
      onChanged: () => this.#onMembersChanged(),
      onKeyAbsent: (key, revision) => {
        if (key === registration.key) presence.onKeyAbsent(revision)
      },
    }))
    const members = (): readonly Member[] => membership.list()
    this.unseen = new UnseenIncarnations(
      { ...context, peerLeaseMs: leaseTtlMs, membership, mayTakeFrom },
      () => this.#emit(listener => listener.onUnseenChanged?.()),
    )
    const { memberHorizonMs = limits.memberHorizonMs } = options
    this.knownNodes = new KnownNodes({ ...context, memberHorizonMs, epoch: () => epoch.current }, () => {
      membership.dropLapsed()
      this.#observeOwners()
      this.ownership.claims.reviewWaits()
      this.#emit(listener => listener.onKnownNodesChanged?.())
    })

    const willPublisher = (): PublishWill | undefined => this.#publishWill
    const failureStatusOf = (id: NodeId) => this.#failureStatusOf(id)
    this.ownership = new ClusterOwnership(
      { ...context, epoch, registration, peerLeases, presence, membership, failureStatusOf, willPublisher },
      options,
    )

    // Cluster-wide state and the leader's duties.
    const incarnation = (): Incarnation => registration.incarnation
    const leaseId = (): string | undefined => presence.activeLeaseId
    const writer = { ...context, incarnation, leaseId }
    const mode = (this.mode = new ModeFollower({ ...writer, members, initialMode, storeSize }))
    this.routes = new RouteRecords({ ...writer, onWritten: bytes => mode.quota.onWritten(bytes) })
    const isStoreFull = (): boolean => storeSize?.isNearQuota() ?? false
    const modeDriver = new ModeDriver({ ...context, follower: mode, isStoreFull })
    const liveIncarnation = (id: NodeId) => members().find(member => member.nodeId === id)?.incarnation
    const duties = (this.duties = new LeaderDuties({
      ...context,
      liveness: {
        isLive: (id, number) => membership.isLive(id, number),
        liveIncarnation,
        mayTakeFrom,
        isAwaited: id => liveIncarnation(id) === undefined && failureStatusOf(id) === 'failing-over',
        isStarting: id => members().some(({ nodeId, state }) => nodeId === id && state === 'joining'),
        isOver,
        hasLeftPermanently: id => this.knownNodes.hasLeftPermanently(id),
        mayOwnUnknownSessions: id => epoch.awaited.includes(id),
      },
      memberHorizonMs,
      endsAbandonedSessions: options.endsAbandonedSessions === true,
      failoverGraceMs: leaseTtlMs,
      pausedWithin: presence.pausedWithin,
      willPublisher,
      isFromBackup: epoch.isFromBackup,
    }))
    const isRefused = (id: NodeId): boolean => membership.refused().some(member => member.nodeId === id)
    const candidate = { ...writer, isRefused }
    this.leadership = new Leadership(candidate, {
      onChanged: term => this.#emit(listener => listener.onLeaderChanged?.(term?.leader)),
      onElected: term => {
        duties.begin(term)
        modeDriver.begin(term)
      },
      onDeposed: () => {
        duties.end()
        modeDriver.end()
      },
    })

    // Deferred, because a change of the members closes links itself.
    const onPeerDown = (): void => clock.defer(() => membership.dropLapsed())
    transport.addPeerListener({ onPeerUp: () => undefined, onPeerDown })
  }

  /**
   * Registers this node as a member and returns its incarnation. Waits up to one lease TTL, plus slack, while an incarnation from another
   * data directory is registered. Throws NODE_ID_TAKEN if that incarnation stays registered or a past or pending failover prevents the
   * start, COORDINATION_UNAVAILABLE if the store does not respond, and COORDINATION_CLOSED if `leave` is called meanwhile.
   */
  async join(description: MemberDescription): Promise<Incarnation> {
    await this.epoch.load()
    await withRetries(this.#ports, this.#options.leaseTtlMs, () => this.epoch.settle())
    const { current, claimed } = this.epoch
    const described = { protocolLevel: PROTOCOL_LEVEL, ...description, claimedEpoch: claimed }
    await this.presence.join(described, current, this.#options.leaseTtlMs)
    this.#isPending = this.#registration.description?.isPending === true
    if (this.#isPending) this.leadership.resign('pending')
    this.ownership.claims.start(this.incarnation, this.epoch.current, this.#registration.dirAgeMs)
    this.peerLeases.start(this.incarnation)
    this.epoch.start()
    await this.#membership.start(this.#registration.key)
    // Members of an unsupported release may have become ready since `checkMemberReleases`.
    const serving = this.refusedMembers.filter(({ state }) => state === 'ready')
    if (serving.length > 0 && description.promotedReplica === undefined) throw clusterTooOld(serving)
    // Known nodes are read after the members, so a node that joins between the two reads may briefly count as absent.
    if (!this.#hasLeft) await this.knownNodes.start()
    if (!this.#hasLeft) await this.mode.start()
    if (!this.#hasLeft) await this.replication.records.start()
    if (this.#hasLeft) throw leftMeanwhile()
    this.#trackAbsentNodes(current, configuredIdOf({ ...description, nodeId: this.#options.nodeId }))
    this.leadership.start()
    this.#isJoined = true
    this.unseen.start()
    return this.incarnation
  }

  /** Makes this pending member an ordinary one, and then calls `onMembersChanged`. Never rejects. */
  async endPending(): Promise<void> {
    const isListed = (): boolean =>
      this.#membership.list().some(({ incarnation }) => incarnation === this.incarnation)
    if (!(await this.presence.endPending(isListed))) return
    this.#isPending = false
    this.leadership.resumeCampaign('pending')
    this.#onMembersChanged()
  }

  /** Retires this node's former ids, and tracks every other absent node as a possible owner of sessions. */
  #trackAbsentNodes(epoch: number, configuredId: NodeId): void {
    // An id that is still tracked as an owner has not completed its failover.
    const owners = new Map(this.epoch.owners.claims())
    const formerIds = new Set(this.replication.records.formerIds())
    // If the former id's disk was lost, its restored record does not list this disk.
    if (this.#options.nodeId !== configuredId && this.#options.isRenamed !== true)
      for (const id of this.absentNodes.filter(absent => isNameOf(configuredId, absent)))
        if (this.epoch.wasKnownBeforeRestore(this.knownNodes.lastOf(id)?.incarnation)) formerIds.add(id)
    for (const id of formerIds) if (!owners.has(id)) this.knownNodes.retireFormerId(id, this.incarnation)
    const absent = this.absentNodes.filter(id => !owners.has(id) && !formerIds.has(id))
    for (const id of absent) this.epoch.owners.addAbsent(id, epoch)
    if (absent.length > 0) this.epoch.noteOwners()
  }

  /** Opens the record of this node's in-sync replicas; undefined without a data directory. Call after `join`. */
  openReplicaRecord(): Promise<InSyncRecord | undefined> {
    return this.replication.openReplicaRecord(this.#registration)
  }

  /** Starts failover monitoring for the replicas hosted here; see `Failover`. */
  startFailover(
    held: () => readonly HostedReplica[],
    onPromoted: (replica: HostedReplica) => void,
    isOwnerRunning: PromotedReplicas['isOwnerRunning'] = () => Promise.resolve(false),
    isDamaged: (replica: HostedReplica) => Promise<boolean> = () => Promise.resolve(false),
  ): void {
    const { leaseTtlMs, failoverAfterMs = leaseTtlMs } = this.#options
    this.replication.startFailover({
      held,
      onPromoted,
      isMember: id => this.#membership.list().some(({ nodeId }) => nodeId === id),
      isReplaced: failed =>
        this.members.some(
          member => member.promotedReplica === undefined && isNameOf(configuredIdOf(member), failed),
        ),
      mayTakeFrom: this.peerLeases.mayTakeFrom,
      isActive: () => this.presence.isActive(),
      ownIncarnation: () => this.incarnation,
      pausedWithin: this.presence.pausedWithin,
      isOwnerRunning,
      isDamaged,
      failoverAfterMs,
      returnGraceMs: Math.max(leaseTtlMs, failoverAfterMs),
    })
  }

  /** Publishes this node's load to the other members: at most every 15 s, and only after a significant change. */
  setLoad(load: MemberLoad): void {
    if (this.#isJoined) this.#load.set(load)
  }

  /** Publishes this node's health problems to the other members if they have changed; undefined means healthy. */
  setHealth(shortage: string | undefined, diskStall?: string): void {
    if (diskStall === undefined) this.leadership.resumeCampaign('stalled-disk')
    else this.leadership.resign('stalled-disk')
    const health = diskStall ?? shortage
    if (this.#isJoined && health !== this.#registration.description?.health)
      this.presence.describe({ health, isDiskStalled: diskStall !== undefined })
  }

  /** Publishes a summary of the damage on this node's disk, if that has changed. */
  setDamage(damage: string | undefined): void {
    if (this.#isJoined && damage !== this.#registration.description?.damage)
      this.presence.describe({ damage })
  }

  /** Publishes how far this joining node has caught up, if that has changed. */
  setProgress(progress: string | undefined): void {
    if (this.#isJoined && progress !== this.#registration.description?.progress)
      this.presence.describe({ progress })
  }

  /** Publishes the digest of this node's users and ACL to the other members. */
  setAccess(digest: string): void {
    if (this.#isJoined) this.presence.describe({ access: digest })
  }

  /** This process's incarnation; 0 before `join`. */
  get incarnation(): Incarnation {
    return this.#registration.incarnation
  }

  /** Last known live members, sorted by node id, without the pending ones. Always includes this node once it has joined. */
  get members(): readonly Member[] {
    const { nodeId } = this.#options
    const others = this.#membership.list().filter(member => member.nodeId !== nodeId)
    const description = this.#registration.description
    if (description === undefined || this.incarnation === 0) return others
    const self = { nodeId, incarnation: this.incarnation, ...description }
    return others.toSpliced(others.findLastIndex(other => other.nodeId < nodeId) + 1, 0, self)
  }

  /** True while the other members may be skipping this one (PROTOCOL 2.5). It must not serve meanwhile. */
  get isPending(): boolean {
    return this.#isPending
  }

  /** The other members that are pending. */
  get pendingMembers(): readonly Member[] {
    return this.#membership
      .withPending()
      .filter(({ nodeId, isPending }) => isPending === true && nodeId !== this.#options.nodeId)
  }

  get refusedMembers(): readonly Member[] {
    return this.#membership.refused()
  }

  /** Nodes that are down and expected to return. May omit nodes that joined or rejoined after this one; see `KnownNodes.known`. */
  get absentNodes(): readonly NodeId[] {
    const live = new Set(this.members.map(({ nodeId }) => nodeId))
    const known = new Set([...this.knownNodes.known, ...this.epoch.awaited])
    return [...known].filter(nodeId => !live.has(nodeId))
  }

  /** True if that node's replica record lists an in-sync or promoted replica on a live member that is not itself a promoted replica. */
  hasReplicaOnMember(nodeId: NodeId): boolean {
    const hosts = this.replication.records.replicaHostsOf(nodeId)
    return this.members.some(member => member.promotedReplica === undefined && hosts.includes(member.nodeId))
  }

  addListener(listener: CoordinatorListener): void {
    this.#listeners.push(listener)
  }

  /** Sets the function that publishes the wills of dead nodes' clients. Without one, they stay in the store. */
  serveWills(publish: PublishWill | undefined): void {
    this.#publishWill = publish
  }

  mayAcknowledge(): boolean {
    return this.ownership.mayAcknowledge()
  }

  /**
   * Leaves the cluster and gives up the member key and leadership. Idempotent; never rejects. `isDrained`: no session
   * or unforwarded message remains on this node, so no node need wait for its return. `hasMoved`: all sessions have migrated, so
   * failover is not urgent.
   */
  async leave(isDrained = false, hasMoved = false): Promise<void> {
    this.#isJoined = false
    this.#hasLeft = true
    this.leadership.close()
    this.#membership.close()
    this.knownNodes.close()
    this.unseen.stop()
    this.replication.stop()
    this.epoch.close()
    this.peerLeases.stop()
    this.#load.stop()
    this.mode.close()
    this.routes.close()
    await this.ownership.close()
    if (isDrained) await this.#registration.noteDrained()
    else if (hasMoved) await this.#registration.noteMoved()
    try {
      await this.presence.leave()
      await this.peerLeases.withdraw()
    } catch (error) {
      this.#ports.logger.warn(
        'could not deregister from the coordination store; other nodes will notice when the lease expires',
        {
          event: 'node.deregistration-failed',
          leaseTtlMs: this.#options.leaseTtlMs,
          reason: errorMessage(error),
        },
      )
    }
  }

  /** Status of a node that is down. `failing-over`: its failover to a replica is pending or in progress. */
  #failureStatusOf(nodeId: NodeId): 'retired' | 'failing-over' | undefined {
    if (this.knownNodes.isRetired(nodeId)) return 'retired'
    return this.hasReplicaOnMember(nodeId) ? 'failing-over' : undefined
  }

  #onMembersChanged(): void {
    const members = this.#membership.list()
    // A pending member names no witnesses: a node that finds a witness list without a member suspects an unseen incarnation.
    this.peerLeases.onMembersChanged(this.#isPending ? [] : members)
    this.ownership.onMembersChanged(this.#membership.withPending())
    this.duties.onMembersChanged(members)
    this.unseen.onMembersChanged()
    this.#observeOwners()
    this.#emit(listener => listener.onMembersChanged?.(this.members))
  }

  /** Tracks which nodes have reclaimed their sessions since the coordination store was replaced. */
  #observeOwners(): void {
    if (this.epoch.owners.observe(this.#membership.list(), id => this.knownNodes.isRetired(id)))
      this.epoch.noteOwners()
  }

  #emit(call: (listener: CoordinatorListener) => void): void {
    if (!this.#isJoined) return
    for (const listener of this.#listeners) call(listener)
  }
}
