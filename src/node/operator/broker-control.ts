/**
 * Admin operations on one node: session and leader lookups, session listings, drain, rebalancing, mode switches and forgetting nodes.
 *
 * The cluster-wide view is `ClusterStatus`. Invariant: lookups have no side effects.
 */
import type { Coordinator } from '../../../coordination/coordinator.ts'
import { etcdLoadOf } from '../../../coordination/mode/etcd-footprint.ts'
import { coordinationKeys, type CoordinationKeys } from '../../../coordination/records/keys.ts'
import { decodeOwnership } from '../../../coordination/records/session-record.ts'
import type { InterestExchange } from '../../../gossip/interest-exchange.ts'
import type { ForwardQueueStatus } from '../../../routing/forward/forwarder-stats.ts'
import type { PeerForwarder } from '../../../routing/forward/peer-forwarder.ts'
import type { ClientId, NodeId } from '../../../core/ids.ts'
import {
  configuredIdOf,
  findConfigured,
  machineOf,
  onOtherMachines,
  type Member,
} from '../../../core/ports/membership.ts'
import type { LeaderCensus, LocalSession } from '../../../core/ports/operator/node-control.ts'
import type {
  DrainAnswer,
  DrainOptions,
  DrainStatus,
  LeaderDutyCounts,
  LeaderStatus,
  NodeControl,
  SessionDetails,
  SessionOwner,
  SessionQuery,
  ClientControl,
} from '../../schemas/admin/node-control.ts'
import type { ReadinessCheck } from '../../../core/ports/operator/node-status.ts'
import type {
  EtcdLoad,
  ModeAnswer,
  ModeStatus,
  SubscriptionMode,
  SwitchCheck,
} from '../../../core/ports/subscription-mode.ts'
import { queueNameOf } from '../../../core/queues/queue-names.ts'
import type { ClientDirectory } from '../../mqtt/connection/client-directory.ts'
import type { BrokerPorts } from '../broker-ports.ts'
import { Drain, type DrainCause, type DrainPorts, type ForwardBacklog } from '../drain/drain.ts'
import { ClusterProbes } from '../drain/cluster-probes.ts'
import { DrainDeadline } from '../drain/drain-deadline.ts'
import { ReconnectTracker } from '../drain/reconnect-tracker.ts'
import { ShortageHandover, withHealthyNode } from '../drain/shortage-handover.ts'
import {
  nodeOfMember,
  failedOverNodes,
  replacedNamesOf,
  spooledNamesOf,
  withoutFailoverSuffix,
} from './offline-node-status.ts'
import { MemberRebalancing } from '../rebalance/member-rebalancing.ts'
import { readSessionContents } from './session-contents.ts'
import { describeWill } from './session-will.ts'
import { Listings } from './listings.ts'
import { matchingSessions } from './session-listings.ts'
import { sessionSorter } from './session-sorter.ts'
import type { Timeline } from '../../../core/timeline.ts'
import type { Page } from '../../../core/ports/operator/page.ts'

/** Timeout for the other members to confirm that they no longer route to a drained node; the drain then retries. */
const CONFIRM_TIMEOUT_MS = 5000

interface ControlContext extends BrokerPorts, Pick<DrainPorts, 'drainTarget' | 'data'> {
  readonly nodeId: NodeId
  readonly cluster: string
  readonly workerCount: number
  readonly coordinator: Coordinator
  readonly timeline: Timeline
  readonly clients: ClientDirectory
  readonly forwarder: PeerForwarder
  readonly interest: InterestExchange
  /** True once the node serves clients, until it begins to stop. */
  isServing(): boolean
}

export class BrokerControl implements NodeControl {
  readonly clients: ClientControl
  readonly rebalancing: MemberRebalancing
  readonly handover: ShortageHandover
  readonly sortedSessions: NodeControl['sortedSessions']
  readonly #drain: Drain
  readonly #reconnects: ReconnectTracker
  /** Set while `drainWithin` waits. */
  #deadline: DrainDeadline | undefined
  #isPreparingDrain = false
  readonly #context: ControlContext
  readonly #keys: CoordinationKeys
  readonly #listings: Listings<LocalSession>

  constructor(context: ControlContext, clients: ClientControl) {
    this.clients = clients
    this.#context = context
    this.#keys = coordinationKeys(context.cluster)
    this.#listings = new Listings(context.random)
    this.sortedSessions = sessionSorter(context.clients, context.clock)
    const { coordinator } = context
    const probes = new ClusterProbes({ ...context, keys: this.#keys })
    const reconnects = (this.#reconnects = new ReconnectTracker({ ...context, probes }))
    this.#drain = new Drain({
      ...context,
      reconnects,
      ownership: coordinator.ownership,
      // The partitions of bridges and links need a retained index, which only the dedicated workers may have.
      drainTarget: (clientId, preferred, targets) =>
        context.drainTarget(
          clientId,
          preferred,
          queueNameOf(clientId) === undefined
            ? targets
            : this.#readyPeers(this.#drain.isHandover ? 'shortage' : 'request'),
        ),
      backlog: () => backlogOf(context.forwarder.peers.queues(), context.clients.orphanedCount),
      confirmNoTraffic: done =>
        context.interest.whenApplied('all', CONFIRM_TIMEOUT_MS, isApplied => {
          if (isApplied) context.forwarder.whenFlushed(() => done(true))
          else done(false)
        }),
      member: {
        isServing: () => context.isServing(),
        targets: cause => this.#drainTargets(cause),
        absent: () => coordinator.absentNodes,
        promotedNodes: () => context.promotedReplicas?.nodes ?? [],
        setState: (state, isHandingOver) => {
          context.interest.setDraining(state === 'draining')
          coordinator.presence.describe({ state, isHandingOver })
        },
        resign: () => coordinator.leadership.resign(),
        resumeCampaign: () => coordinator.leadership.resumeCampaign(),
      },
    })
    this.handover = new ShortageHandover({
      ...context,
      drain: this.#drain,
      targets: () => this.#drainTargets('shortage'),
      describe: change => coordinator.presence.describe(change),
    })
    this.rebalancing = new MemberRebalancing({
      ...context,
      reconnects,
      ownership: coordinator.ownership,
      members: () => coordinator.members,
      targets: () => this.#drain.status().targets,
      isReady: () => context.isServing() && !context.clients.isDraining,
    })
    coordinator.ownership.transfer.onRequested = clientId => this.#drain.noteRequest(clientId)
  }

  #drainTargets(cause: DrainCause): readonly NodeId[] {
    const dedicated = this.#context.coordinator.members.filter(({ isDedicated }) => isDedicated === true)
    const excluded = new Set(dedicated.map(({ nodeId }) => nodeId))
    return this.#readyPeers(cause).filter(nodeId => !excluded.has(nodeId))
  }

  #readyPeers(cause: DrainCause): readonly NodeId[] {
    const { coordinator, transport, nodeId, storeRefusal } = this.#context
    // This machine's other workers share its disk and stop together with this one. A promoted replica has no such workers.
    const isPromoted = this.#member(nodeId)?.promotedReplica !== undefined
    const ready = (isPromoted ? coordinator.members : onOtherMachines(coordinator.members, nodeId))
      .filter(
        member =>
          member.promotedReplica === undefined &&
          member.state === 'ready' &&
          member.isDiskStalled !== true &&
          transport.isUp(member.nodeId),
      )
      .map(member => member.nodeId)
    if (cause === 'request') return ready
    // Without the coordination store, a disconnected client could not claim its session on another node.
    const canMigrate =
      coordinator.mayAcknowledge() &&
      !coordinator.presence.isOnPeerLeases &&
      storeRefusal.reason === undefined
    return canMigrate ? withHealthyNode(ready, coordinator.members) : []
  }

  readiness(): ReadinessCheck {
    if (this.#drain.isHandover)
      return {
        name: 'drain',
        ok: false,
        detail: 'critical shortage: not accepting clients until there is space again',
      }
    if (this.#isPreparingDrain) return { name: 'drain', ok: false, detail: 'preparing to disconnect clients' }
    const { state } = this.#drain.status()
    const detail = {
      idle: 'not draining',
      draining: 'draining: not accepting new clients',
      drained: 'drained: safe to stop',
    }
    return { name: 'drain', ok: state === 'idle', detail: detail[state] }
  }

  /** Fails the readiness check `drain` until `preparation` has settled. */
  unreadyDuring<T>(preparation: Promise<T>): Promise<T> {
    this.#isPreparingDrain = true
    return preparation.finally(() => (this.#isPreparingDrain = false))
  }

  /**
   * Starts a drain. Resolves with its status when `Drain.whenEnded` calls back or at the `DrainDeadline`, and at once if the drain is
   * refused. A started drain continues after that, and the node does not accept clients again, unless `cancelDrain` is called.
   */
  drainWithin(options: DrainOptions, timeoutMs: number | undefined): Promise<DrainStatus> {
    const { clock, clients } = this.#context
    const movedAtMs = (): number => Math.max(this.#reconnects.activeAtMs, clients.backlogMovedAtMs)
    const deadline = new DrainDeadline(clock, movedAtMs, timeoutMs)
    if (!this.#drain.start({ ...options, disconnectByMs: deadline.disconnectByMs }).isStarted)
      return Promise.resolve(this.#drain.status())
    this.#deadline = deadline
    return new Promise(resolve => {
      const end = (): void => {
        deadline.cancel()
        if (this.#deadline === deadline) this.#deadline = undefined
        resolve(this.#drain.status())
      }
      deadline.whenPassed(end)
      this.#drain.whenEnded(end)
    })
  }

  /** Ends any drain; called at shutdown. */
  stop(): void {
    this.handover.stop()
    this.#drain.stop()
  }

  leader(): LeaderStatus {
    const { current, previous } = this.#context.coordinator.leadership
    const member = current && this.#member(current.leader)
    const leader = member === undefined ? current?.leader : configuredIdOf(member)
    return { leader, term: current?.term, sinceMs: current?.sinceMs, previous }
  }

  leaderDuties(): LeaderDutyCounts {
    const { stats } = this.#context.coordinator.duties
    const { bucketsRead, sessionsEnded, keysDeleted, compactions, compactionsFailed } = stats
    const wills = { willsPublished: stats.published, willsLeftOut: stats.leftOut }
    return { bucketsRead, sessionsEnded, ...wills, keysDeleted, compactions, compactionsFailed }
  }

  census(): LeaderCensus | undefined {
    const { coordinator, storeSize } = this.#context
    const { census } = coordinator.duties
    // The leader's own reading is as old as its last compaction.
    return census && { ...census, store: storeSize.status ?? census.store }
  }

  sessions(query: SessionQuery): Page<LocalSession> {
    return this.#listings.first(matchingSessions(this.#context.clients, query), query.limit)
  }

  moreSessions(next: string): Page<LocalSession> | undefined {
    return this.#listings.more(next)
  }

  async forgetNode(nodeId: NodeId, isForced = false): ReturnType<NodeControl['forgetNode']> {
    const { coordinator, forwarder, logger } = this.#context
    const { members } = coordinator
    const cluster = { coordinator, peers: forwarder.peers }
    const isRunning = members.some(
      member => member.promotedReplica === undefined && machineOf(member) === nodeId,
    )
    const isPromoted = ({ nodeId: id, promotedReplica }: Member): boolean =>
      promotedReplica !== undefined && [id, withoutFailoverSuffix(id, cluster)].includes(nodeId)
    if (!isRunning && members.some(isPromoted)) return 'goes-on'
    const names = isRunning ? replacedNamesOf(nodeId, cluster) : spooledNamesOf(nodeId, cluster)
    if (isRunning && names.length === 0) return 'member'
    const failedOver = failedOverNodes(cluster).get(nodeId)
    if (failedOver !== undefined)
      return (await coordinator.knownNodes.retire(failedOver)) === 'member' ? 'member' : 'over'
    if (names.length === 0) return coordinator.knownNodes.isRetired(nodeId) ? 'over' : 'unknown'
    const hasReplica = names.some(name => coordinator.replication.records.replicaHostsOf(name).length > 0)
    if (!isForced && hasReplica) return 'goes-on'
    for (const name of names) if ((await coordinator.knownNodes.retire(name)) === 'member') return 'member'
    logger.info('node forgotten by an operator: messages are no longer spooled for it', {
      event: 'member.forgotten',
      nodeId,
    })
    return 'forgotten'
  }

  async session(clientId: ClientId): Promise<SessionDetails> {
    const owner = await this.#owner(clientId)
    const { clients, journal, clock, timeline } = this.#context
    const local = clients.describe(clientId)
    const session = clients.find(clientId)
    const connection = clients.describeConnection(clientId, clock)
    const will = session?.will && describeWill(session.will)
    return {
      clientId,
      owner,
      local,
      connection,
      will,
      contents: session && (await readSessionContents(session, journal, timeline)),
    }
  }

  drain(options: DrainOptions): DrainAnswer {
    return this.#drain.start({ ...options, awaitsPayloads: !options.isForced })
  }

  cancelDrain(): DrainStatus {
    return this.#drain.cancel()
  }

  drainStatus(): DrainStatus {
    return { ...this.#drain.status(), ...(this.#deadline && { timeLeftMs: this.#deadline.timeLeftMs }) }
  }

  mode(): ModeStatus {
    return this.#context.coordinator.mode.status()
  }

  setMode(to: SubscriptionMode, isForced = false): Promise<ModeAnswer> {
    const { coordinator, interest } = this.#context
    return coordinator.mode.request(to, isForced ? 0 : interest.feeds.recordedBytes())
  }

  checkMode(to: SubscriptionMode): Promise<SwitchCheck> {
    const { coordinator, interest } = this.#context
    return coordinator.mode.check(to, interest.feeds.recordedBytes())
  }

  etcdModeLoad(): EtcdLoad {
    const { nodeId, interest } = this.#context
    const prefix = this.#keys.routesOf(nodeId, this.#member(nodeId)?.incarnation ?? 0)
    return etcdLoadOf(interest.feeds.feedLoad(), prefix.length)
  }

  async #owner(clientId: ClientId): Promise<SessionOwner | undefined> {
    const key = this.#keys.session(clientId)
    const { entry } = await this.#context.coordinationStore.get(key)
    const record = entry && decodeOwnership(entry)
    if (entry === undefined || record === undefined) return undefined
    const member = this.#member(record.node)
    return {
      nodeId: nodeOfMember(record.node, this.#context),
      incarnation: record.incarnation,
      isLive: member?.incarnation === record.incarnation,
      adminUrl: member && this.#adminUrlOf(member),
      token: record.token,
      how: record.how,
      from: record.from,
      sinceMs: record.sinceMs,
      expiryIntervalSeconds: record.expiry,
      recordBytes: new TextEncoder().encode(key).length + entry.value.length,
    }
  }

  /** Returns the admin URL of the member's node, which the node's first worker serves; empty for a promoted replica. */
  #adminUrlOf(member: Member): string | undefined {
    if (member.promotedReplica !== undefined) return member.adminUrl
    return findConfigured(this.#context.coordinator.members, machineOf(member))?.adminUrl
  }

  #member(nodeId: NodeId): Member | undefined {
    return this.#context.coordinator.members.find(member => member.nodeId === nodeId)
  }
}

/** Sums the unaccepted forwards. `orphanedCount` (shared-subscription messages of ended sessions) counts as bound for members. */
function backlogOf(queues: readonly ForwardQueueStatus[], orphanedCount: number): ForwardBacklog {
  let messagesForMembers = orphanedCount
  let messagesForGone = 0
  for (const { presence, waiting, outboxMessages } of queues) {
    if (presence === 'member') messagesForMembers += Math.max(waiting, outboxMessages)
    else messagesForGone += outboxMessages
  }
  return { messagesForMembers, messagesForGone }
}
