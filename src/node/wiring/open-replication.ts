import type { Coordinator } from '../../../coordination/coordinator.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { reservedPorts } from '../../config/listen-addresses.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { systemErrorCode } from '../../../core/errors.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { ReplicaStores } from '../../../core/ports/replication/replica-stores.ts'
import type { ReplicatedStore } from '../../storage/replication/replicated-store.ts'
import { LocalStoreReplication } from '../../storage/replication/local-store-replication.ts'
import type { BrokerOptions } from '../broker-ports.ts'
import type { Mesh } from '../mesh.ts'
import { hostedReplicaMetrics } from '../metrics/replica-metrics.ts'
import { startReplicaCleanup } from '../replication/replica-cleanup.ts'
import { watchSilentOwners } from '../replication/silent-owners.ts'
import { GuardedReplicaStores } from '../../storage/replication/guarded-replica-stores.ts'
import { LocalPromotedReplicas } from './promotion/local-promoted-replicas.ts'
import { PromotedBroker, type PromotionPorts } from './promotion/promoted-broker.ts'
import { PromotionProcesses } from './promotion/promotion-processes.ts'
import { deleteClones, openReplicaArchive, openReplicaStores } from './promotion/replica-preload.ts'
import { replicationOptions } from './replication-options.ts'
import type { ReclaimOptions } from '../../storage/compaction/space-reclaimer.ts'
import type { OwnerIntegrity } from '../../storage/integrity/owner-integrity.ts'

const LOCKED_RETRY_MS = 1000
/** The archive is listed periodically, because an operator deletes its entries. */
const ARCHIVE_CHECK_MS = 2000

export type NodeReplication = Readonly<Awaited<ReturnType<typeof openReplication>>>

/** Sets up the hosting of other nodes' replicas and, if `store` is given, the replication of this node's store. */
export async function openReplication(
  config: NodeConfig,
  options: BrokerOptions,
  { transport }: Mesh,
  {
    store,
    integrity,
    reclaim,
    ...ports
  }: PromotionPorts & {
    readonly integrity: OwnerIntegrity
    readonly reclaim: ReclaimOptions
    readonly store: ReplicatedStore | undefined
  },
  promotionCommand?: readonly string[],
) {
  const { clock } = ports
  await deleteClones(config)
  const stores = openReplicaStores(config, clock, reclaim)
  const places = new GuardedReplicaStores(stores)
  let isClosed = false
  const hosted: ReplicaStores = {
    list: async () => (await places.list()).filter(nodeId => !promotedReplicas.nodes.includes(nodeId)),
    hasTornLog: nodeId => stores.hasTornLog(nodeId),
    clearTornLog: nodeId => stores.clearTornLog(nodeId),
    open: nodeId =>
      places.open(nodeId).catch((error: unknown) => {
        // Retry later: a promoted replica that this node started before it crashed may not have exited yet, and still holds the lock.
        if (systemErrorCode(error) === 'DATA_DIR_LOCKED') clock.schedule(LOCKED_RETRY_MS, reopen)
        throw error
      }),
    delete: nodeId => stores.delete(nodeId),
  }
  const reopen = (): void => {
    if (!isClosed) replication.restore().catch(() => undefined)
  }
  const archive = openReplicaArchive(config)
  const replication = new LocalStoreReplication(
    { ...ports, store, integrity, places: hosted, archive, transport },
    await replicationOptions(config, ports.random),
  )
  const host = { config, options, reservedPorts: reservedPorts(config, options.workers) }
  const children = promotionCommand && new PromotionProcesses(promotionCommand, host, ports)
  const promotedReplicas = new LocalPromotedReplicas({
    ...ports,
    places,
    addresses: () => transport.self.addresses,
    promote: replica => children?.promote(replica) ?? new PromotedBroker(host, replica, ports),
    onSuperseded: reopen,
  })
  let unneeded: ReturnType<typeof startReplicaCleanup> | undefined
  let replicasSetAside = 0
  const reportArchive = async ({ presence }: Coordinator): Promise<void> => {
    const before = replicasSetAside
    replicasSetAside = (await archive.list()).length
    if (replicasSetAside !== before) presence.describe({ replicasSetAside })
  }
  let archiveCheck: Timer | undefined
  let suspicion: Timer | undefined
  return {
    storeReplication: replication,
    promotedReplicas,
    // Exported even if this node is not replicated itself, because it can still host and promote the replicas of others.
    metrics: hostedReplicaMetrics(replication, promotedReplicas, () => replicasSetAside),
    /**
     * Starts replica cleanup. If promotions run in child processes, it also watches the nodes whose replicas are hosted here, to start a
     * child in advance when one falls silent. Call after this node has joined.
     */
    begin: (coordinator: Coordinator): void => {
      const { nodeId, cluster } = options
      const keys = coordinationKeys(cluster)
      unneeded = startReplicaCleanup({
        ...ports,
        nodeId,
        keys,
        coordinator,
        promotedReplicas,
        places,
        replication: {
          held: () => replication.held(),
          release: replica =>
            replication.isSettingAside(replica.nodeId) ? undefined : replication.release(replica),
        },
        store: ports.coordinationStore,
      })
      archiveCheck = clock.repeat(ARCHIVE_CHECK_MS, () => void reportArchive(coordinator))
      if (children === undefined) return
      const owners = { nodeId, clock, held: () => replication.held(), members: () => coordinator.members }
      suspicion = watchSilentOwners(
        {
          ...owners,
          isLinked: owner => transport.isUp(owner),
          isOwnerRunning: replica => promotedReplicas.isOwnerRunning(replica),
        },
        replica => children.prepare(replica),
      )
    },
    close: async () => {
      isClosed = true
      unneeded?.stop()
      archiveCheck?.cancel()
      suspicion?.cancel()
      children?.dismissSpare()
      await promotedReplicas.close()
      await replication.close()
    },
  }
}
