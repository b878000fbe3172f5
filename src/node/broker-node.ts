/**
 * One broker, made of the coordination, gossip, routing and MQTT cores. The phases in `assembly/` build them.
 *
 * It orders the node's lifecycle (restore, join, exchange interest, serve, leave) and passes events between the cores. It has no protocol
 * of its own and knows no adapter: `wiring/` supplies real ports, the simulator simulated ones. Invariant: it begins to serve clients only
 * once it and every current member know each other's interest.
 */
import type { Coordinator } from '../../coordination/coordinator.ts'
import type { InterestExchange } from '../../gossip/interest-exchange.ts'
import type { PeerForwarder } from '../../routing/forward/peer-forwarder.ts'
import type { RetainedReplication } from '../../routing/retained/retained-replication.ts'
import { pause } from '../../core/backoff.ts'
import { ClusterClock } from '../../core/cluster-clock.ts'
import { errorMessage } from '../../core/errors.ts'
import type { AccessPolicy } from '../../core/ports/access-policy.ts'
import type { ByteStream } from '../../core/ports/byte-stream.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { Feature, StartupStep } from '../../core/ports/feature.ts'
import type { Member, MemberReplica } from '../../core/ports/membership.ts'
import type { Metric, ReadinessCheck } from '../../core/ports/operator/node-status.ts'
import type { ClusterStatus, NodeStatusSource } from '../schemas/admin/node-status.ts'
import type { HealthReport } from '../schemas/admin/health.ts'
import { reportOf } from '../health/health-report.ts'
import { brokerFindings, lossFindings, sessionFindings } from './operator/broker-findings.ts'
import { counted } from '../../core/plural.ts'
import type { MqttBroker } from '../mqtt/mqtt-broker.ts'
import type { Session } from '../mqtt/session/session.ts'
import { assembleCluster, assembleReplication, describeMember } from './assembly/cluster-parts.ts'
import { assembleFeatures, type Features } from './assembly/features.ts'
import { assembleMqtt, type CoreParts } from './assembly/mqtt-parts.ts'
import { assembleOperator } from './assembly/operator-parts.ts'
import { assembleRouting } from './assembly/routing-parts.ts'
import { willPublisherOf } from './assembly/will-parts.ts'
import type { BrokerControl } from './operator/broker-control.ts'
import type { BrokerAddresses, BrokerOptions, BrokerPorts } from './broker-ports.ts'
import { brokerReadiness, workersReadiness, type Phase } from './operator/broker-readiness.ts'
import { describeCluster } from './operator/cluster-status.ts'
import { ownReplicaMetrics } from './metrics/replica-metrics.ts'
import { nodeMetrics } from './metrics/node-metrics.ts'
import { upgradeJournal } from './replication/journal-upgrade.ts'
import type { ReplicaManager } from './replication/replica-manager.ts'
import type { OperatorMessages } from './operator/operator-messages.ts'
import { prepareRestart, type RestartOptions } from './drain/planned-restart.ts'
import { DiskWatchdog } from './disk-watchdog.ts'
import { loadJournals } from './load-journals.ts'
import { webhookMemberOf } from './events/webhook-member.ts'
import { MeshPeers } from './mesh-peers.ts'
import { RouteRecovery } from './route-recovery.ts'
import { damageMetrics } from './metrics/damage-metrics.ts'

/** Interval at which connection, session and subscription counts are passed to the coordinator. */
const LOAD_INTERVAL_MS = 5000
/** How long a stopping node waits for its wills. By default, forwards to an unresponsive member are spooled in half that time. */
const WILLS_TIMEOUT_MS = 2000
/** A member that takes longer gets the last retained messages through anti-entropy. */
const BATCHES_TIMEOUT_MS = 500
const RECLAIM_POLL_MS = 50
/** Time allowed for each component to close when a node fails with a stalled disk. It exceeds the broker's wait for its wills. */
export const STALLED_CLOSE_MS = 3000

export class BrokerNode implements NodeStatusSource {
  /** Everything that the assembly has built. The parts that are used most also have fields of their own. */
  readonly parts: CoreParts & Features & ReturnType<typeof assembleOperator>
  readonly coordinator: Coordinator
  readonly interest: InterestExchange
  readonly forwarder: PeerForwarder
  readonly mqtt: MqttBroker
  readonly retainedReplication: RetainedReplication
  readonly control: BrokerControl
  readonly messages: OperatorMessages
  readonly features: Features
  readonly diskWatchdog: DiskWatchdog
  /** Set before a stop that nobody requested. The node is then not retired, so that its peers report it as down. */
  hasFailed = false
  readonly #lifecycles: Feature[]
  readonly #ports: BrokerPorts & { readonly clock: ClusterClock }
  readonly #options: BrokerOptions
  readonly #metrics: readonly Metric[]
  readonly #onServing: (() => void)[] = []
  readonly #onFailed: ((error: Error) => void)[] = []
  #failure: Error | undefined
  readonly #replicaManager: ReplicaManager | undefined
  readonly #routeRecovery: RouteRecovery
  readonly #meshPeers: MeshPeers
  #phase: Phase = 'new'
  #storeError: string | undefined
  #loadReports: Timer | undefined
  #journalUpgrade: Timer | undefined

  constructor(systemPorts: BrokerPorts, options: BrokerOptions) {
    const ports = (this.#ports = { ...systemPorts, clock: new ClusterClock(systemPorts.clock) })
    this.#options = options
    const cluster = assembleCluster(ports, options)
    const routing = assembleRouting(ports, options, cluster)
    const core = { ...cluster, ...routing, ...assembleMqtt(ports, options, cluster, routing) }
    this.coordinator = core.coordinator
    this.interest = core.interest
    this.forwarder = core.forwarder
    this.mqtt = core.mqtt
    this.retainedReplication = core.retainedReplication
    this.#routeRecovery = new RouteRecovery({ ...ports, interest: this.interest, mqtt: this.mqtt })
    this.#replicaManager = assembleReplication(ports, options, cluster)
    this.diskWatchdog = new DiskWatchdog(
      { ...ports, coordinator: this.coordinator, nodeId: options.nodeId },
      this.#replicaManager,
    )
    this.#meshPeers = new MeshPeers({ ...cluster.context, leaseTtlMs: options.coordination.leaseTtlMs })

    const isServing = (): boolean => this.#phase === 'serving'
    this.features = assembleFeatures(ports, options, core)
    this.#lifecycles = Object.values(this.features).filter(feature => feature !== undefined)
    const operator = assembleOperator(ports, options, { ...core, ...this.features }, isServing)
    this.control = operator.control
    this.messages = operator.messages
    this.parts = { ...core, ...this.features, ...operator }

    const replicaMetrics =
      ports.replication?.isReplicated === true
        ? ownReplicaMetrics(
            () => this.replica,
            () => this.#replicaManager?.lagMs ?? 0,
            ports.replication.replicaCount,
          )
        : []
    this.#metrics = [
      ...nodeMetrics(core, () => this.#meshPeers.unreachable.length),
      ...replicaMetrics,
      this.control.handover.metric,
      ...damageMetrics(ports.integrity.report),
      this.diskWatchdog.metric,
      ...ports.portMetrics,
    ]
    this.#listen()
  }

  /** Appends a feature that needs adapters which are built on this broker. Call it before `start`. */
  addFeature(feature: Feature): void {
    this.#lifecycles.push(feature)
  }

  /** Restores sessions, joins the cluster and starts the interest exchange. For `whenPromoted`, see `MqttBroker.restore`. */
  async start(addresses: BrokerAddresses, whenPromoted?: () => Promise<void>): Promise<void> {
    const { transport, clock } = this.#ports
    this.#phase = 'joining'
    await this.#loadFeatures('restore')
    const { interestLoaded } = await loadJournals(this.parts, this.#ports, this.#options, whenPromoted)
    this.retainedReplication.restore()
    const { promotedReplica } = this.#options
    if (promotedReplica !== undefined) this.coordinator.leadership.resign()
    await this.#loadFeatures('join')
    const incarnation = await this.coordinator.join({
      ...describeMember(this.#ports, this.#options, addresses),
      retainedRole: this.retainedReplication.sharedIndex.role,
      isPending: promotedReplica === undefined && this.#holdsNothing ? true : undefined,
    })
    await this.#replicaManager?.begin(incarnation)
    if (promotedReplica === undefined) this.diskWatchdog.start(error => this.#fail(error))
    await this.#loadFeatures('links')
    const { sessions } = this.mqtt
    const { claimed, current } = this.coordinator.epoch
    // Unless the store was replaced, it has the wills of the previous incarnation's clean sessions, or they have been published.
    await this.#ports.cleanWillJournal.clear(
      claimed === current ? undefined : (session, will) => sessions.restoreCleanWill(session, will),
    )
    sessions.verification.defer({
      findSuperseded: deferred => this.coordinator.ownership.verifyDeferred(deferred),
      backgroundTurn: () => this.#ports.shedding?.backgroundTurn(),
    })
    // A promoted replica verifies the other passive sessions last, so that returning clients need not wait (PROTOCOL 16.6).
    sessions.departures.isVerifying = promotedReplica !== undefined
    await this.#verify(
      sessions.unclaimed().filter(({ isPassive }) => promotedReplica === undefined || !isPassive),
    )
    const staged = sessions.arrivals.staged()
    const tokens = await this.coordinator.ownership.verifyStaged(staged)
    for (const { clientId } of staged) await sessions.settleStaged(clientId, tokens.get(clientId))
    await interestLoaded
    await this.interest.load(this.#peers().length)
    transport.start(this.#options.nodeId, incarnation)
    this.parts.router.start(incarnation)
    this.#ports.webhooks?.start(webhookMemberOf(this.parts, this.#options))
    this.retainedReplication.start(incarnation, () => this.#receivesChanges())
    this.interest.start(this.#options.nodeId, incarnation)
    this.coordinator.mode.serve(this.interest.feeds, () => this.control.etcdModeLoad())
    this.#ports.journal.deleteLeftovers()
    this.#membersChanged(this.coordinator.members)
    this.coordinator.ownership.resumeMigrations()
    // A promoted replica's sessions are about to leave, so they are not worth converting.
    if (promotedReplica === undefined) this.#journalUpgrade = upgradeJournal(this.#ports, sessions.arrivals)
    for (const feature of this.#lifecycles) feature.start?.(() => this.#serveWhenSynchronized())
    this.#serveWhenSynchronized()
    this.#loadReports = clock.repeat(LOAD_INTERVAL_MS, () => {
      this.#reportLoad()
      sessions.tails.endAbandoned((id, token) => this.coordinator.knownNodes.hasLostDataOf(id, token))
    })
    if (promotedReplica === undefined) return
    // Report the load now, so that the number of sessions the promoted replica has to migrate is visible at once.
    this.#reportLoad()
    await this.#verify({
      // A live view, which a retry iterates again.
      *[Symbol.iterator]() {
        const { held } = sessions
        for (const session of held.loaded.values())
          if (!session.mayBeStale && held.isUnclaimed(session.clientId)) yield session
      },
    })
    sessions.departures.isVerifying = false
    this.#serveWhenSynchronized()
  }

  async #loadFeatures(before: StartupStep): Promise<void> {
    for (const feature of this.#lifecycles)
      if ((feature.loadBefore ?? 'join') === before) await feature.load?.()
  }

  /** Discards the stored sessions that were taken over or have ended while this node was down, except those still migrating away. */
  async #verify(stored: Iterable<Session>): Promise<void> {
    this.mqtt.sessions.discard(await this.coordinator.ownership.verifyStored(stored))
  }

  /** Applies a new access policy (see `MqttBroker.setAccess`) and publishes its digest to the other members. */
  setAccess(policy: AccessPolicy): number {
    if (policy.digest !== undefined) this.coordinator.setAccess(policy.digest)
    return this.mqtt.setAccess(policy)
  }

  /** Accepts a client connection. `listener` names an entry of `mqtt.listeners`. A well-formed CONNECT waits until the node serves. */
  accept(stream: ByteStream, listener?: string): void {
    this.mqtt.sessions.accept(stream, listener)
  }

  /** Calls back once, when the node begins to serve. Clients and other publishers wait further, for `configuredQueues`. */
  whenServing(listener: () => void): void {
    if (this.#phase === 'serving') listener()
    else this.#onServing.push(listener)
  }

  /** Calls back on a fatal error, after which the node must be stopped. Calls back at once if one has already occurred. */
  onFailed(listener: (error: Error) => void): void {
    if (this.#failure === undefined) this.#onFailed.push(listener)
    else listener(this.#failure)
  }

  /** Status of this node's replica; undefined if the node is not replicated or has not joined yet. */
  get replica(): MemberReplica | undefined {
    return this.#replicaManager?.status
  }

  get unlinked(): readonly Member[] {
    return this.#peers().filter(({ nodeId }) => !this.#ports.transport.isUp(nodeId))
  }

  readiness(): readonly ReadinessCheck[] {
    return [
      ...brokerReadiness({
        isOwner: this.coordinator.mayAcknowledge(),
        isOnPeerLeases: this.coordinator.presence.isOnPeerLeases,
        isIsolated: this.coordinator.isolation.isIsolated,
        phase: this.#phase,
        meshObstacle: this.#meshPeers.obstacle,
        interest: this.interest,
        retained: this.retainedReplication,
        clockSkew: this.#ports.clock.skew,
        othersCount: this.#peers().length,
        storeRefusal: this.#ports.storeRefusal.reason,
        storeError: this.#storeError ?? this.diskWatchdog.stall,
        shortage: this.#ports.room.shortage,
        replica: this.replica,
      }),
      this.control.readiness(),
      ...this.#lifecycles.flatMap(feature => feature.readiness?.() ?? []),
      ...workersReadiness(this.#options, this.coordinator.members, this.#ports.awaitedWorkers?.()),
    ]
  }

  clusterStatus(): ClusterStatus {
    return describeCluster(this.parts, this.replica, this.#ports.transport, this.#options)
  }

  healthReport(): HealthReport {
    const findings = [
      ...brokerFindings(this.#ports, this.coordinator),
      ...sessionFindings(this.mqtt.sessions),
      ...this.#meshPeers.findings(),
      ...this.features.backlogs.warnings.findings(),
      ...lossFindings(this.features.losses),
    ]
    return reportOf(this.clusterStatus(), this.readiness(), findings)
  }

  metrics(): readonly Metric[] {
    return [
      ...this.#metrics,
      ...(this.#ports.webhooks?.metrics() ?? []),
      ...this.#lifecycles.flatMap(feature => feature.metrics?.() ?? []),
    ]
  }

  /** Prepares a stop that keeps offline sessions on this node's disk. Resolves with false if that is not safe or a drain is in progress. */
  async prepareRestart(options: RestartOptions): Promise<boolean> {
    const { clock, replication, restartNotice } = this.#ports
    if (replication === undefined || restartNotice === undefined) return false
    const node = { nodeId: this.#options.nodeId, control: this.control, replica: () => this.replica }
    return prepareRestart({ ...node, clock, replication, restartNotice }, options)
  }

  /** Disconnects the clients and leaves the cluster. The caller closes the ports. */
  async stop(): Promise<void> {
    if (this.#phase === 'stopping') return
    const hadJoined = this.#phase !== 'new'
    this.#phase = 'stopping'
    this.#ports.restartNotice?.stopRenewing()
    this.control.stop()
    this.parts.eviction?.stop()
    for (const feature of this.#lifecycles.toReversed()) feature.stop()
    this.parts.links.stop()
    this.parts.tracer.close()
    this.parts.topics.stop()
    this.#ports.clock.timeline.stop()
    this.diskWatchdog.stop()
    this.#loadReports?.cancel()
    this.coordinator.serveWills(undefined)
    this.mqtt.stop()
    if (this.mqtt.ingress.hook !== undefined) await this.mqtt.ingress.hook.whenWillsSettled()
    const { clock } = this.#ports
    const { wills } = this.mqtt.sessions
    const willsEndMs = clock.now() + WILLS_TIMEOUT_MS
    const willsConfirmed = wills.whenAllConfirmed(WILLS_TIMEOUT_MS)
    if (willsConfirmed !== undefined) await willsConfirmed
    // A suspended node leaves its wills to the leader, so it must first write them again if the store was replaced.
    while (wills.hasUnsettled && this.coordinator.epoch.isSettling(0) && clock.now() < willsEndMs)
      await pause(clock, RECLAIM_POLL_MS)
    this.parts.nodeEvents.leaving()
    const webhooksStopped = this.#ports.webhooks?.stop()
    if (webhooksStopped !== undefined) await webhooksStopped
    this.#routeRecovery.stop()
    this.#meshPeers.stop()
    this.interest.stop()
    this.retainedReplication.stop()
    // If sessions remain on disk, peers must spool messages for them; if outboxes remain, peers wait for their contents.
    const mayRetire = this.#holdsNothing && !this.hasFailed
    if (hadJoined && mayRetire) this.forwarder.announceLeave()
    this.forwarder.stop()
    this.#journalUpgrade?.cancel()
    this.#replicaManager?.stop()
    // A member closes its link as soon as this node has left, which would discard a batch in transit.
    const batchesAcknowledged = this.retainedReplication.batches.whenAcknowledged(BATCHES_TIMEOUT_MS)
    if (batchesAcknowledged !== undefined) await batchesAcknowledged
    if (hadJoined) await this.coordinator.leave(mayRetire, this.mqtt.sessions.haveMigrated)
  }

  #listen(): void {
    const { store, transport, logger } = this.#ports
    const { nodeId } = this.#options
    this.coordinator.addListener({
      onMembersChanged: members => this.#membersChanged(members),
      onKnownNodesChanged: () => {
        if (this.#phase !== 'stopping') this.parts.offlineNodes.update()
      },
      onUnseenChanged: () => this.interest.setUnseen(this.coordinator.unseen.list.length),
      onLeaderChanged: leader => {
        const detail =
          leader === undefined ? 'the leader is down; an election is in progress' : 'elected leader'
        this.parts.eventLog.add('leader-changed', leader ?? 'none', detail)
      },
      onSuspended: detail => {
        this.parts.eventLog.add('suspended', nodeId, detail)
        this.interest.expectLinks()
        this.mqtt.sessions.setSuspended(true)
      },
      onResumed: (lost, hasReregistered) => {
        this.interest.expectLinks()
        if (hasReregistered) this.#routeRecovery.begin()
        this.parts.eventLog.add(
          'resumed',
          nodeId,
          `${counted(lost.length, 'session was', 'sessions were')} taken over during the suspension`,
        )
        this.mqtt.sessions.setSuspended(false)
        // A stopping node ignores member changes, so it could report a node as left that has returned since.
        if (this.#phase !== 'stopping') this.parts.nodeEvents.resumed(hasReregistered)
        this.#serveWhenSynchronized()
      },
      onFailed: error => this.#fail(error),
    })
    this.forwarder.receiver.reporter.isNeeded = () => this.control.handover.isUnavailable
    this.forwarder.onWritable(() => this.mqtt.wake())
    this.interest.onSynchronizedChanged(() => this.#serveWhenSynchronized())
    this.retainedReplication.onSynchronizedChanged(() => this.#serveWhenSynchronized())
    transport.addPeerListener({
      onPeerUp: peer => {
        this.parts.eventLog.add('link-up', peer.nodeId, `incarnation ${peer.incarnation}`)
        this.#serveWhenSynchronized()
      },
      onPeerDown: peer => {
        if (this.#phase !== 'stopping')
          this.parts.eventLog.add('link-down', peer.nodeId, `incarnation ${peer.incarnation}`)
      },
    })
    store.onFailed(error => {
      this.#storeError = `writing failed: ${errorMessage(error)}`
      logger.error('the local store failed: the node stops acknowledging messages and shuts down', {
        event: 'storage.failed',
        error: errorMessage(error),
      })
      // `stop` follows only once the servers have closed. Until then, clients would receive retained writes that are never stored.
      this.mqtt.sessions.abortConnections('the local store failed')
      this.#fail(error)
    })
  }

  #fail(error: Error): void {
    this.#failure ??= error
    for (const listener of this.#onFailed) listener(error)
  }

  #membersChanged(members: readonly Member[]): void {
    if (this.#phase === 'stopping') return
    this.parts.eventLog.membersChanged([...members, ...this.coordinator.pendingMembers])
    this.parts.nodeEvents.membersChanged(members)
    const peers = this.#peers()
    // The transport is told last: routing must know a new peer, and treat its interest as unknown, before a link to that peer comes up.
    this.forwarder.setMembers(peers)
    const incarnations = members.map(({ incarnation }) => incarnation)
    this.parts.localRouter.seen.release(incarnations)
    this.mqtt.sessions.tails.setMembers(peers, incarnations)
    this.#replicaManager?.setMembers(this.coordinator.members)
    this.retainedReplication.setMembers(this.coordinator.members)
    this.parts.offlineNodes.update()
    this.interest.setMembers(peers, this.coordinator.mayAcknowledge())
    this.#meshPeers.update()
    this.#serveWhenSynchronized()
  }

  #reportLoad(): void {
    const { connectionCount: connections, held } = this.mqtt.sessions
    const sessions = held.clientCount
    this.coordinator.setLoad({
      connections,
      sessions,
      subscriptions: this.parts.localIndex.subscriptionCount,
    })
    this.coordinator.setHealth(this.#ports.room.shortage, this.diskWatchdog.stall)
    if (this.#options.promotedReplica === undefined)
      this.coordinator.setDamage(this.#ports.integrity.report.summary)
    this.coordinator.setProgress(this.#phase === 'joining' ? this.retainedReplication.progress : undefined)
  }

  /** True while this node holds a lease and is linked with at least half of the members, itself included. */
  #receivesChanges(): boolean {
    if (this.#phase === 'stopping' || !this.coordinator.mayAcknowledge()) return false
    return 2 * this.unlinked.length <= this.coordinator.members.length
  }

  get #holdsNothing(): boolean {
    const hasEvents = (this.#ports.webhooks?.awaited.length ?? 0) > 0
    return !hasEvents && this.mqtt.sessions.isEmpty && this.forwarder.areQueuesEmpty
  }

  #peers(): readonly Member[] {
    return this.coordinator.members.filter(({ nodeId }) => nodeId !== this.#options.nodeId)
  }

  #serveWhenSynchronized(): void {
    if (this.#phase !== 'joining' || this.coordinator.isPending || !this.coordinator.mayAcknowledge()) return
    if (this.interest.missing.length > 0 || this.interest.unheard.length > 0) return
    if (!this.retainedReplication.isSynchronized) return
    if (this.#lifecycles.some(feature => feature.mayServe?.() === false)) return
    if (this.mqtt.sessions.departures.isVerifying) return
    this.#phase = 'serving'
    this.retainedReplication.serve()
    void this.#ports.restartNotice?.withdraw()
    if (this.#options.promotedReplica === undefined) this.control.handover.start(() => this.#reportLoad())
    if (this.#options.promotedReplica === undefined) this.coordinator.presence.describe({ state: 'ready' })
    // A promoted replica must not change the subscriptions that the failed node reported to linked clusters.
    if (this.#options.promotedReplica === undefined) this.parts.links.start(this.mqtt)
    this.forwarder.peers.startRouting()
    this.coordinator.serveWills(willPublisherOf(this, this.#options))
    this.mqtt.serve(this.#options.version)
    for (const feature of this.#lifecycles) feature.serve?.()
    this.parts.eviction?.serve()
    this.parts.nodeEvents.joined()
    for (const listener of this.#onServing.splice(0)) listener()
  }
}
