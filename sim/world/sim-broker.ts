/** Runs a production `BrokerNode` on simulated ports inside a simulated process. */
import { RestartNotice } from '../../coordination/replication/restart-notice.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { StoreGuard } from '../../coordination/store/store-guard.ts'
import { StoreSize } from '../../coordination/store/store-size.ts'
import type { NodeId } from '../../core/ids.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { Store } from '../../core/ports/storage/store.ts'
import type {
  HostedReplica,
  PromotedReplicas,
  StoreReplication,
} from '../../core/ports/replication/store-replication.ts'
import { Webhooks } from '../../src/webhooks/webhooks.ts'
import { BrokerNode } from '../../src/node/broker-node.ts'
import { continuedTimeline } from '../../src/node/replication/promoted-replica.ts'
import { startReplicaCleanup } from '../../src/node/replication/replica-cleanup.ts'
import { LingeringStore } from '../../src/storage/lingering-store.ts'
import { PacedStore } from '../../src/storage/paced-store.ts'
import type { GuardedReplicaStores } from '../../src/storage/replication/guarded-replica-stores.ts'
import { storeJournals } from '../../src/storage/store-journals.ts'
import type { Environment } from './environment.ts'
import type { GossipMember } from './gossip-network.ts'
import { LeaseLog } from './lease-log.ts'
import type { MeshTransport } from './mesh-network.ts'
import { nodeOptions, RESTART_GRACE_MS } from './node-options.ts'
import type { ProcessClock } from './process-clock.ts'
import { simulatedUsers } from './sim-users.ts'
import { StoreClient } from './store-client.ts'
import type { OwnerIntegrity } from '../../src/storage/integrity/owner-integrity.ts'
import type { CheckpointDisk } from '../../src/storage/retained-checkpoint.ts'

/** Low enough for a workload's few retained topics to be checkpointed, and the checkpoint to be compacted. */
const CHECKPOINT_ENTRIES_MIN = 3

export interface SimBrokerOptions {
  readonly nodeId: NodeId
  /** The configured ids of all workers of the machine on which the broker runs. */
  readonly workerIds: readonly NodeId[]
  readonly clock: ProcessClock
  readonly logger: Logger
  readonly store: Store
  readonly integrity: OwnerIntegrity
  readonly dataDirId: string
  readonly lockId?: string
  readonly isRenamed?: boolean
  /** The configured node id. Set only if `nodeId` has a suffix, which a node takes if it rejoins before its failover has ended. */
  readonly configuredId?: NodeId | undefined
  /** Set for a promoted replica: the member that hosts it. */
  readonly promotedReplica?: NodeId
  /** The replica from which this broker is promoted. */
  readonly replica?: HostedReplica
  /** The transport's `nodeId` names the process's place in the network and may differ from the broker's. */
  readonly transport: MeshTransport
  readonly replication?: StoreReplication | undefined
  readonly promotedReplicas?: PromotedReplicas | undefined
  /** The stores of the replicas that the broker hosts. */
  readonly places?: GuardedReplicaStores | undefined
}

export class SimBroker {
  readonly nodeId: NodeId
  readonly broker: BrokerNode
  /** Call once this broker's replica is promoted. From then on, the fencing checker sees when it acts. */
  readonly notePromotion: () => void
  /** Call once the broker has joined the cluster. */
  readonly startReplicaCleanup: () => void
  readonly transport: MeshTransport
  readonly storeClient: StoreClient
  readonly store: Store
  /** Undefined without replication, and for a promoted replica. */
  readonly restartNotice: RestartNotice | undefined
  readonly #world: Environment
  readonly #gossip: GossipMember
  readonly #storeSize: StoreSize

  constructor(world: Environment, options: SimBrokerOptions) {
    const {
      nodeId,
      workerIds,
      clock,
      logger,
      dataDirId,
      transport,
      replication,
      promotedReplicas,
      isRenamed = false,
      configuredId,
      promotedReplica,
      replica,
    } = options
    const store = new PacedStore(
      promotedReplica === undefined
        ? new LingeringStore(options.store, clock, replication !== undefined)
        : options.store,
    )
    const { integrity } = options
    const checkpoint = promotedReplica === undefined && {
      disk: integrity.store as CheckpointDisk,
      checkpointEntriesMin: CHECKPOINT_ENTRIES_MIN,
    }
    const journals = storeJournals(store, logger, { integrity, ...checkpoint })
    const random = world.processRandom()
    const keys = coordinationKeys(world.cluster)
    const leaseLog = new LeaseLog(world.clock, keys, transport.nodeId, promotedReplica !== undefined)
    world.incarnations.push(leaseLog.record)
    transport.onSessionFrameSent = (to, frame) => leaseLog.sent(to, frame)
    const storeClient = new StoreClient({ ...world.storeContext, leaseLog }, transport.nodeId, clock)
    const guard = new StoreGuard(storeClient, { clock, random, logger }, keys.sessions)
    const storeSize = new StoreSize(guard, { clock, random, logger })
    storeSize.start()
    const gossip = world.gossip.member(transport.nodeId, transport.self.peerId, clock)
    const restartNotice =
      promotedReplicas && new RestartNotice({ store: guard, clock, logger, keys }, RESTART_GRACE_MS)
    this.restartNotice = restartNotice
    const room = world.capacityOf(transport.nodeId)
    const requests = world.requests.member(transport)
    const { cluster } = world
    const webhooks =
      world.webhooks &&
      new Webhooks(
        {
          nodeId,
          cluster,
          webhooks: world.webhooks.of(promotedReplica ?? configuredId ?? nodeId),
          isRelay: promotedReplica !== undefined,
        },
        {
          clock,
          random,
          logger,
          room,
          requests,
          journal: journals.webhookJournal,
          callerOf: world.webhooks.callerOf,
        },
      )
    this.broker = new BrokerNode(
      {
        clock,
        random,
        logger,
        transport,
        gossip,
        sharedMemory:
          promotedReplica === undefined ? world.sharedMemory.of(workerIds.join(), clock) : undefined,
        storeSize,
        replication,
        promotedReplicas,
        restartNotice,
        ...journals,
        integrity,
        ...(replica && { timelineMemory: continuedTimeline(journals.timelineMemory, replica, clock) }),
        room,
        access: {},
        ...(world.users && simulatedUsers(random, world.users.acls)),
        webhooks,
        requests: webhooks?.otherRequests ?? requests,
        connectors: promotedReplica === undefined ? world.connectors : undefined,
        compileRules: world.compileRules,
        events: promotedReplica === undefined ? (webhooks ?? world.nodeEvents) : undefined,
        receipts: webhooks,
        coordinationStore: guard,
        storeRefusal: guard.refusal,
        portMetrics: [],
      },
      {
        ...nodeOptions(nodeId, world),
        dataDirId,
        lockId: options.lockId,
        isRenamed,
        configuredId,
        cluster: world.cluster,
        hasDedicatedWorker: workerIds.some(id => world.dedicatedMachines.has(id)),
        ...(promotedReplica === undefined
          ? { declared: world.queues, ...(workerIds.length > 1 && { workers: workerIds }) }
          : { promotedReplica, promotedReplicaMachine: workerIds[0] }),
      },
    )
    this.broker.parts.localRouter.discards.observers.add(world.discards.observerFor(journals.journal))
    for (const tails of [world.lateTails, world.interruptedTails, world.incompleteTails])
      tails.observe(this.broker.mqtt.sessions.tails)
    this.notePromotion = () => {
      world.onPromoted(this.broker)
      logActions(this.broker, leaseLog)
    }
    this.startReplicaCleanup = () => {
      const [{ places }, { coordinator }] = [options, this.broker]
      if (!world.deletesReplicas || !replication || !promotedReplicas || !places) return
      const ports = { store: guard, keys, clock, random, logger }
      startReplicaCleanup({ ...ports, nodeId, coordinator, replication, promotedReplicas, places })
    }
    this.nodeId = nodeId
    this.transport = transport
    this.storeClient = storeClient
    this.store = store
    this.#world = world
    this.#gossip = gossip
    this.#storeSize = storeSize
  }

  /** Disconnects the broker from peers, gossip and the coordination store, as the end of its process would. */
  crash(): void {
    this.transport.crash()
    this.storeClient.crash()
    this.#storeSize.close()
    this.#world.gossip.leave(this.#gossip)
    this.#world.requests.leave(this.transport)
  }
}

/** Records each time that the broker passes the check that precedes its guarded actions. */
function logActions({ coordinator }: BrokerNode, leaseLog: LeaseLog): void {
  const mayAcknowledge = coordinator.ownership.mayAcknowledge.bind(coordinator.ownership)
  coordinator.ownership.mayAcknowledge = () => {
    const isActive = mayAcknowledge()
    if (isActive) leaseLog.acted()
    return isActive
  }
}
