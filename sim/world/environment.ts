/**
 * The environment that the nodes of a `World` share: one virtual clock, one network, one coordination service, and the records that
 * the checkers read.
 *
 * Invariant: the seed determines everything. Each purpose has its own random generator, so extra draws for one purpose
 * do not shift the sequence of another.
 */
import { inSyncPolicyOf, type InSyncPolicy } from '../../core/in-sync-policy.ts'
import type { BacklogFloors } from '../../core/disk-share.ts'
import type { SharedStrategy } from '../../routing/index/shared-tickets.ts'
import type { NodeId } from '../../core/ids.ts'
import type { CompileRules } from '../../core/ports/rules.ts'
import type { ConnectorAdapters, ConnectorType } from '../../core/ports/connectors.ts'
import type { NodeEvents } from '../../core/ports/operator/node-events.ts'
import type { QueueOptions } from '../../core/ports/queues.ts'
import type { SubscriptionMode } from '../../core/ports/subscription-mode.ts'
import type { Random } from '../../core/ports/random.ts'
import type { BrokerNode } from '../../src/node/broker-node.ts'
import type { Caller } from '../../src/webhooks/webhook-receiver.ts'
import type { WebhookConfig } from '../../src/webhooks/webhooks.ts'
import { SeededRandom } from '../ports/seeded-random.ts'
import { SimCoordinationService } from '../ports/sim-coordination-store.ts'
import { VirtualClock } from '../ports/virtual-clock.ts'
import { microtaskDrainer } from './ambient.ts'
import { openingIds } from './crash-disk.ts'
import { SimSharedMemory } from './sim-shared-memory.ts'
import { GossipNetwork, type GossipFaultRates } from './gossip-network.ts'
import type { IncarnationLeases } from './lease-log.ts'
import { RequestNetwork } from './member-requests.ts'
import { DiscardLog } from './discard-log.ts'
import { LateTails } from './late-tails.ts'
import { MeshNetwork } from './mesh-network.ts'
import { type LatencyProfile, NetworkConditions } from './network-conditions.ts'
import type { AutoSubscribe, RetainedSettings } from './node-options.ts'
import { SimCapacity } from './sim-capacity.ts'
import type { StoreAvailability, StoreClientContext } from './store-client.ts'
import { Trace } from './trace.ts'
import { Volume } from './volume.ts'
import type { RuleSource } from '../../src/auth/rule-source.ts'

export interface WorldOptions {
  readonly seed: number
  /** Number of machines. */
  readonly nodes: number
  /** Workers per machine, as in `node.workers`. Default: 1. */
  readonly workers?: number | undefined
  /** `node.dedicatedIndexWorker` on every machine. Clients then never dial a first worker, even if `dedicatedMachines` changes. */
  readonly hasDedicatedWorkers?: boolean
  readonly latency: LatencyProfile
  readonly gossip: GossipFaultRates
  /** True if the timeline includes every frame and packet. */
  readonly isDetailed: boolean
  /** Initial subscription propagation mode. Default: gossip. */
  readonly mode?: SubscriptionMode
  /** Replication factor, as in `sessions.replicationFactor`. Default: 1. */
  readonly replicationFactor?: number
  /** Minimum number of in-sync replicas, as in `sessions.inSyncReplicasMin`. */
  readonly inSyncReplicasMin?: number | undefined
  /** As in `storage.sync`, which decides what a power cut loses. Default: `always`. */
  readonly storageSync?: 'always' | 'batch' | undefined
  /** True if nodes delete the replicas that they no longer need to host, which takes ten minutes. */
  readonly deletesReplicas?: boolean
  /** Durable queues that every node declares. Default: none. */
  readonly queues?: readonly QueueOptions[]
  /** Enables the directory and tenants. `acls` apply besides the roles, like an ACL file or an `authorize` hook. */
  readonly users?: { readonly acls: readonly RuleSource[] } | undefined
  readonly autoSubscribe?: AutoSubscribe
  /** Default: `refuse`, whose CONNACK lets the checkers tell a refused CONNECT from an accepted one whose response was lost. */
  readonly onUnavailable?: 'close' | 'refuse'
  /** Default: round-robin. */
  readonly sharedStrategy?: SharedStrategy | undefined
  /** See `MqttOptions.queueBytesMax`. */
  readonly queueBytesMax?: number
  /** See `BrokerOptions.backlogFloors`. */
  readonly backlogFloors?: BacklogFloors | undefined
  readonly presenceEvents?: boolean
  readonly retained?: RetainedSettings
  /** See `MqttOptions.verificationStep`. */
  readonly verificationStep?: number | undefined
  /** Default: no limit. */
  readonly outboxMessagesMax?: number | undefined
  /** As in `coordination.memberHorizonMs`. */
  readonly memberHorizonMs?: number | undefined
  /** As in `sessions.onOwnerLost`. Default: `wait`. */
  readonly onOwnerLost?: 'wait' | 'fresh' | undefined
  /** See `Volume.hasAtomicWrites`. */
  readonly hasAtomicWrites?: boolean
  /** Maximum number of events; see `VirtualClock`. Ignored if `clock` is given. Default: unlimited. */
  readonly eventsMax?: number
  /** The cluster's name. Simulations with several clusters give each its own name and the same `clock`. */
  readonly cluster?: string
  readonly clock?: VirtualClock
}

export abstract class Environment {
  readonly cluster: string
  readonly clock: VirtualClock
  readonly trace: Trace
  readonly conditions: NetworkConditions
  readonly service: SimCoordinationService
  readonly availability: StoreAvailability = { isDown: false, isElecting: false }
  readonly mesh: MeshNetwork
  readonly gossip: GossipNetwork
  readonly sharedMemory = new SimSharedMemory()
  readonly requests: RequestNetwork
  abstract readonly nodes: readonly { recordPermanentEnd(name: NodeId): void }[]
  /** Uncaught exceptions and unhandled rejections in production code. */
  readonly uncaughtErrors: string[] = []
  /** Every start of a process, under its configured id, and of a promoted replica, under both its member name and its configured id. */
  readonly starts: { readonly nodeId: NodeId; readonly atMs: number }[] = []
  /**
   * Times at which a node lost its machine or unsynced commits, or its replica was promoted, so its sessions might not resume from its
   * disk.
   */
  readonly permanentEnds: { readonly nodeId: NodeId; readonly atMs: number }[] = []
  /** Nodes that served clients from a damaged disk. */
  readonly servedDamaged: { readonly nodeId: NodeId; readonly atMs: number }[] = []
  readonly storeReplacedMs: number[] = []
  readonly discards = new DiscardLog({ now: () => this.clock.now() })
  readonly lateTails = new LateTails({ now: () => this.clock.now() })
  readonly interruptedTails = new LateTails({ now: () => this.clock.now() })
  readonly incompleteTails = new LateTails({ now: () => this.clock.now() })
  /** Times at which a node marked a peer as lagging. */
  readonly peerLagTimesMs: number[] = []
  /** Times at which a node began to resynchronize its view of a peer's subscriptions. */
  readonly repairsMs: number[] = []
  /** The leases and peer leases of every process and promoted replica, in order of their start. */
  readonly incarnations: IncarnationLeases[] = []
  /** Times at which the store granted or renewed a lease of a node, or of a promoted replica that it hosts. */
  readonly renewals: { readonly nodeId: NodeId; readonly atMs: number }[] = []
  /** Called after `replaceStore` has replaced the content of the coordination store. */
  onStoreReplaced: () => void = () => undefined
  /** Issues an id whenever a store is opened. Each world has its own counter, because the ids affect frames and so the trace hash. */
  readonly nextOpening = openingIds()
  readonly newVolume: () => Volume
  readonly storeContext: StoreClientContext
  /** Called for each node's own broker before it starts. Tests use it to inject bugs. */
  onProcess: (broker: BrokerNode) => void = () => undefined
  /** Like `onProcess`, for each promoted replica. */
  onPromoted: (broker: BrokerNode) => void = () => undefined
  /** The connector implementations given to brokers that start after this is set, except promoted replicas. */
  connectors: ConnectorAdapters | undefined
  /** Makes the brokers that start after this is set apply rules. */
  compileRules: CompileRules | undefined
  /** Receives the events of the brokers that start after this is set. */
  nodeEvents: NodeEvents | undefined
  /** The webhooks of the brokers that start after this is set, by configured id. They take the place of `nodeEvents`. */
  webhooks:
    { of(nodeId: NodeId): readonly WebhookConfig[]; readonly callerOf: (url: string) => Caller } | undefined
  /** The machines with `node.dedicatedIndexWorker`. A change applies to the brokers that start after it. */
  readonly dedicatedMachines = new Set<NodeId>()
  readonly mode: SubscriptionMode
  readonly replicationFactor: number
  readonly inSyncPolicy: InSyncPolicy
  readonly storageSync: 'always' | 'batch'
  readonly deletesReplicas: boolean
  readonly queues: readonly QueueOptions[]
  readonly users: WorldOptions['users']
  readonly autoSubscribe: AutoSubscribe
  readonly onUnavailable: 'close' | 'refuse'
  readonly presenceEvents: boolean
  readonly retained: RetainedSettings
  readonly verificationStep: number | undefined
  readonly sharedStrategy: SharedStrategy | undefined
  readonly queueBytesMax: number | undefined
  readonly backlogFloors: BacklogFloors | undefined
  readonly outboxMessagesMax: number | undefined
  readonly memberHorizonMs: number | undefined
  readonly onOwnerLost: WorldOptions['onOwnerLost']
  /** True for even seeds with workers. Few runs are large and busy enough to relay by themselves (PROTOCOL 8.8). */
  readonly alwaysRelays: boolean
  readonly #capacities = new Map<NodeId, SimCapacity>()
  readonly #seed: number
  readonly #processes: Random
  protected readonly wallOffsets = new Map<NodeId, number>()
  /**
   * Estimate of the largest error in a node's measurement of its downtime: the largest absolute wall clock offset with which a process
   * started, or by which that differs from its predecessor's, among nodes whose clock was set during the downtime or just before it.
   */
  downtimeErrorMs = 0

  constructor({
    seed,
    workers = 1,
    latency,
    gossip,
    isDetailed,
    eventsMax,
    mode,
    replicationFactor = 1,
    inSyncReplicasMin,
    storageSync = 'always',
    deletesReplicas = false,
    queues = [],
    users,
    autoSubscribe = [],
    onUnavailable = 'refuse',
    presenceEvents = false,
    retained = {},
    verificationStep,
    outboxMessagesMax,
    memberHorizonMs,
    onOwnerLost,
    sharedStrategy,
    queueBytesMax,
    backlogFloors,
    hasAtomicWrites,
    cluster = 'sim',
    clock = new VirtualClock(microtaskDrainer(), eventsMax),
  }: WorldOptions) {
    this.cluster = cluster
    this.replicationFactor = replicationFactor
    this.inSyncPolicy = inSyncPolicyOf(replicationFactor, inSyncReplicasMin)
    this.storageSync = storageSync
    this.deletesReplicas = deletesReplicas
    this.queues = queues
    this.users = users
    this.autoSubscribe = autoSubscribe
    this.onUnavailable = onUnavailable
    this.presenceEvents = presenceEvents
    this.retained = retained
    this.verificationStep = verificationStep
    this.sharedStrategy = sharedStrategy
    this.queueBytesMax = queueBytesMax
    this.backlogFloors = backlogFloors
    this.outboxMessagesMax = outboxMessagesMax
    this.memberHorizonMs = memberHorizonMs
    this.onOwnerLost = onOwnerLost
    this.newVolume = () => new Volume(hasAtomicWrites)
    this.mode = mode ?? 'gossip'
    this.alwaysRelays = workers > 1 && seed % 2 === 0
    this.#seed = seed
    this.clock = clock
    this.trace = new Trace(() => this.clock.now(), isDetailed)
    this.conditions = new NetworkConditions(latency, this.random('latency'), () => this.clock.now())
    this.service = new SimCoordinationService(this.clock)
    this.#processes = this.random('processes')
    const context = { clock: this.clock, conditions: this.conditions, trace: this.trace }
    this.mesh = new MeshNetwork({ ...context, random: this.random('mesh') })
    this.requests = new RequestNetwork(context)
    this.gossip = new GossipNetwork(this.clock, this.conditions, this.random('gossip'), gossip)
    this.storeContext = {
      ...context,
      service: this.service,
      availability: this.availability,
      random: this.random('store'),
      onRenewed: nodeId => this.renewals.push({ nodeId, atMs: this.clock.now() }),
    }
  }

  random(purpose: string): SeededRandom {
    return SeededRandom.for(this.#seed, purpose)
  }

  /** True if the node `name`, ignoring any suffix such as `.2`, is running (`SimNode.isRunning`) and not partitioned from `from`. */
  abstract acceptsConnections(from: NodeId, name: NodeId): boolean

  /** Adds to the connector implementations of the brokers that start after this call. */
  addConnectorTypes(types: Iterable<readonly [string, ConnectorType]>): void {
    this.connectors = {
      types: new Map([...(this.connectors?.types ?? []), ...types]),
      readSecret: () => Promise.reject(new Error('no secrets')),
    }
  }

  /** Returns a random generator for a new process. */
  processRandom(): SeededRandom {
    return new SeededRandom(this.#processes.uint32())
  }

  /** Returns the free space of the node's machine, which outlasts its processes. */
  capacityOf(nodeId: NodeId): SimCapacity {
    return this.#capacities.getOrInsertComputed(nodeId, () => new SimCapacity())
  }

  /** Returns the offset of the node's wall clock, in ms. */
  wallOffsetOf(nodeId: NodeId): number {
    return this.wallOffsets.get(nodeId) ?? 0
  }

  noteServing({ nodeId, disk }: { nodeId: NodeId; disk: { isDamaged: boolean } }): void {
    if (disk.isDamaged) this.servedDamaged.push({ nodeId, atMs: this.clock.now() })
  }

  reportUncaught(what: string): void {
    this.trace.note('BROKEN', what)
    this.uncaughtErrors.push(what)
  }
}
