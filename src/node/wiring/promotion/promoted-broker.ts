/** Assembles the broker that runs on a promoted replica. It has its own store and mesh links, but no client or admin listeners. */
import type { NodeConfig } from '../../../config/schema.ts'
import type { Incarnation } from '../../../../core/ids.ts'
import { limits } from '../../../../core/limits.ts'
import type { AccessRules } from '../../../../core/ports/access-policy.ts'
import type { Capacity } from '../../../../core/ports/capacity.ts'
import type { ReceiptListener } from '../../../../core/ports/operator/receipts.ts'
import type { HostedReplica } from '../../../../core/ports/replication/store-replication.ts'
import { EventListeners } from '../../../embedding/event-listeners.ts'
import { compileRules } from '../../../rules/pipeline/rule-set.ts'
import { LocalStoreReplication } from '../../../storage/replication/local-store-replication.ts'
import { PacedStore } from '../../../storage/paced-store.ts'
import { ReplicatedStore } from '../../../storage/replication/replicated-store.ts'
import { storeJournals } from '../../../storage/store-journals.ts'
import { Webhooks } from '../../../webhooks/webhooks.ts'
import { BrokerNode } from '../../broker-node.ts'
import type { BrokerOptions, BrokerPorts } from '../../broker-ports.ts'
import {
  continuedTimeline,
  drainPromotedReplica,
  noReplicaStores,
} from '../../replication/promoted-replica.ts'
import { QUERIES_PER_CHECK } from '../../memory/memory-monitor.ts'
import type { ResourceMonitor } from '../../resource-monitor.ts'
import { Closers } from '../closers.ts'
import type { NodeHooks } from '../node-hooks.ts'
import { openFailoverMesh } from './failover-mesh.ts'
import { openReplicaStores, type PromotionStore, type ReplicaPreload } from './replica-preload.ts'
import { replicationOptions } from '../replication-options.ts'
import type { DamageReport } from '../../../../core/damage-report.ts'
import { OwnerIntegrity } from '../../../storage/integrity/owner-integrity.ts'

export type PromotionPorts = Pick<
  BrokerPorts,
  'clock' | 'random' | 'logger' | 'shedding' | 'coordinationStore' | 'storeSize' | 'storeRefusal' | 'users'
> & {
  readonly room: ResourceMonitor
  /** The host reports the promoted replica's damage as its own. */
  readonly damage: DamageReport
  /** For the wills that the promoted replica publishes. */
  readonly hooks: NodeHooks
  /** Present in the host's process. In another one, receipts go to that process's hooks, and move to the members' webhooks. */
  readonly hostReceipts?: () => ReceiptListener
  /** Returns the host's ACLs, which decide what the offline sessions queue. Without them, the sessions' next owners decide. */
  readonly accessRules: () => AccessRules | undefined
}

export interface HostSettings {
  readonly config: NodeConfig
  readonly options: BrokerOptions
  /** The ports of the host's listeners and workers, which a promoted replica must not take. */
  readonly reservedPorts: readonly number[]
}

/** One attempt to migrate all sessions of a promoted replica. */
export interface Promotion {
  /** Sessions that have not migrated yet. */
  readonly sessionCount: number
  /** Settles once the replica's store is closed. Resolves with the broker's incarnation if all sessions have migrated. */
  readonly ended: Promise<Incarnation>
  /** Aborts the attempt; `ended` rejects once the store is closed. */
  stop(): void
}

/** A promotion attempt that runs in the calling process. Without `preload`, the caller must have closed the replica's store. */
export class PromotedBroker implements Promotion {
  readonly ended: Promise<Incarnation>
  readonly #failure = Promise.withResolvers<never>()
  #broker: BrokerNode | undefined
  #isStopped = false

  constructor(
    host: HostSettings,
    replica: HostedReplica,
    hostPorts: PromotionPorts,
    preload?: ReplicaPreload,
  ) {
    const ports = { ...hostPorts, logger: hostPorts.logger.child({ standsInFor: replica.nodeId }) }
    const closers = new Closers(ports.logger)
    this.#failure.promise.catch(() => undefined)
    const opening: Promise<PromotionStore> =
      preload?.open(host.config, replica.nodeId, ports.clock, closers) ??
      openReplicaStores(host.config, ports.clock)
        .open(replica.nodeId)
        .then(disk => ({ disk }))
    this.ended = opening
      .then(async ({ disk, whenPromoted }) => {
        const broker = await openBroker(host, replica, disk, ports, closers)
        const startHooks = (): Promise<void> => ports.hooks.attach(broker, closers)
        if (whenPromoted === undefined) await startHooks()
        return this.#drain(broker, ports, whenPromoted && (() => whenPromoted().then(startHooks)))
      })
      .finally(() => {
        // Frees the loaded sessions while the host waits to retry.
        this.#broker = undefined
        return closers.closeAll()
      })
  }

  get sessionCount(): number {
    return this.#broker?.mqtt.sessions.sessionCount ?? 0
  }

  stop(): void {
    this.#isStopped = true
    this.#failure.reject(new Error('the replica host is stopping'))
  }

  #drain(
    broker: BrokerNode,
    { clock, logger }: PromotionPorts,
    whenPromoted?: () => Promise<void>,
  ): Promise<Incarnation> {
    if (this.#isStopped) return this.#failure.promise
    this.#broker = broker
    broker.onFailed(this.#failure.reject)
    return Promise.race([
      this.#failure.promise,
      broker
        .start({ mqttAddress: '', adminUrl: '' }, whenPromoted)
        .then(() => drainPromotedReplica(broker, clock, logger)),
    ])
  }
}

async function openBroker(
  { config, options: hostOptions, reservedPorts }: HostSettings,
  replica: HostedReplica,
  local: PromotionStore['disk'],
  ports: PromotionPorts,
  closers: Closers,
): Promise<BrokerNode> {
  const { clock, logger, shedding } = ports
  const { nodeId, disk } = replica
  const integrity = new OwnerIntegrity(local, { ...config.storage, clock, logger, report: ports.damage })
  const replicated = new ReplicatedStore(integrity.store)
  closers.add(() => replicated.close())
  const settings = await replicationOptions(config, ports.random)
  // The change log lets the failed node's other replica resync without a comparison of all rows.
  if (settings.replicaCount > 1)
    await replicated.openChangeLog({
      machineRun: settings.machineRun,
      entriesMax: limits.changeLogEntriesMax,
    })
  const store = new PacedStore(replicated)
  closers.add(() => store.close())
  const mesh = await openFailoverMesh(config, reservedPorts, store, ports)
  closers.add(() => mesh.close())
  const { transport, gossip } = mesh
  const journals = storeJournals(store, logger, { integrity, secret: ports.random.uint32() })
  const replication = new LocalStoreReplication(
    { clock, logger, shedding, integrity, store: replicated, transport, places: noReplicaStores },
    // Requiring a replica would stop the failover when the host is the only machine left.
    { ...settings, inSyncPolicy: 'never' },
  )
  const { workers, configuredId, declared: _declared, ...options } = hostOptions
  const rules = ports.accessRules()
  const webhooks = new Webhooks(
    { nodeId, cluster: options.cluster, webhooks: config.webhooks, isRelay: true },
    { ...ports, journal: journals.webhookJournal, requests: mesh.questions },
  )
  const listeners = new EventListeners(nodeId, { clock, logger, webhooks })
  ports.hooks.listenTo(listeners)
  const broker = new BrokerNode(
    {
      ...ports,
      ...journals,
      integrity,
      transport,
      gossip,
      replication,
      webhooks,
      receipts: ports.hostReceipts?.() ?? listeners,
      requests: webhooks.otherRequests,
      timelineMemory: continuedTimeline(journals.timelineMemory, replica, clock),
      room: withHeadroom(ports.room),
      compileRules,
      portMetrics: [],
      access: rules === undefined ? {} : { rules },
    },
    {
      ...options,
      nodeId,
      dataDirId: disk,
      lockId: undefined,
      isRenamed: false,
      promotedReplica: hostOptions.nodeId,
      promotedReplicaMachine: workers?.[0] ?? configuredId,
    },
  )
  closers.add(() => broker.stop())
  return broker
}

/**
 * Reports the heap as exhausted early, so that loading aborts before the heap is full: a full node refuses messages for offline clients.
 */
function withHeadroom(monitor: ResourceMonitor): Capacity {
  let queries = 0
  return {
    get isFull() {
      return monitor.isFull
    },
    get isCritical() {
      return monitor.isCritical
    },
    get lacksHeadroom() {
      return monitor.lacksHeadroom
    },
    get isDepleted() {
      return monitor.isDepleted
    },
    get isDiskDepleted() {
      return monitor.isDiskDepleted
    },
    get isReserveSpent() {
      return monitor.isReserveSpent
    },
    get usableDiskBytes() {
      return monitor.usableDiskBytes
    },
    noteStored: () => monitor.noteStored(),
    get isExhausted() {
      return queries++ % QUERIES_PER_CHECK === 0 && !monitor.canLoadReplica()
    },
    get isHeapAmple() {
      return monitor.isHeapAmple
    },
    get shortage() {
      return monitor.shortage
    },
  }
}
