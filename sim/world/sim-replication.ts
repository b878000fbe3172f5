/** Builds the replication of one simulated process: it feeds the replicas of the node's store, and hosts and promotes those of others. */
import { errorMessage } from '../../core/errors.ts'
import type { NodeId } from '../../core/ids.ts'
import type { Member } from '../../core/ports/membership.ts'
import type { PromotedReplicas } from '../../core/ports/replication/store-replication.ts'
import { watchSilentOwners } from '../../src/node/replication/silent-owners.ts'
import { GuardedReplicaStores } from '../../src/storage/replication/guarded-replica-stores.ts'
import { LocalStoreReplication } from '../../src/storage/replication/local-store-replication.ts'
import type { ReplicatedStore } from '../../src/storage/replication/replicated-store.ts'
import type { Environment } from './environment.ts'
import type { SimBrokerOptions } from './sim-broker.ts'
import { SimPromotions, type Host } from './sim-promotions.ts'

const REPLICATION = { lagMs: 1000, backlogBytesMax: 100_000, changesBytesMax: 100_000 }

interface ReplicatingProcess
  extends Omit<Host, 'scrub' | 'settings'>, Pick<SimBrokerOptions, 'integrity' | 'logger' | 'transport'> {
  readonly store: ReplicatedStore
  readonly machineRun: string
  readonly members: () => readonly Member[]
  readonly crash: (why: string) => void
}

export function assembleReplication(
  world: Environment,
  host: ReplicatingProcess,
): Pick<SimBrokerOptions, 'replication' | 'promotedReplicas' | 'places'> & {
  readonly store: ReplicatedStore
} {
  const { clock, logger, transport, integrity, store, disks } = host
  const unguarded = disks.places(clock)
  const places = new GuardedReplicaStores(unguarded)
  const context = {
    store,
    integrity,
    places: { ...unguarded, open: (nodeId: NodeId) => places.open(nodeId) },
    archive: disks.archive,
    transport,
    clock,
    logger,
  }
  const settings = { ...REPLICATION, machineRun: host.machineRun, replicaCount: world.replicationFactor - 1 }
  const replication = new LocalStoreReplication(context, {
    ...settings,
    inSyncPolicy: world.inSyncPolicy,
    random: world.processRandom(),
  })
  const promotions = new SimPromotions(world, { ...host, settings, scrub: integrity.settings })
  const promotedReplicas: PromotedReplicas = {
    isOwnerRunning: ({ nodeId }) => Promise.resolve(world.acceptsConnections(host.nodeId, nodeId)),
    start: (replica, released, retire) => {
      const { nodeId } = replica
      for (const node of world.nodes) node.recordPermanentEnd(nodeId)
      places
        .empty(nodeId, released, async () => {
          await retire(await promotions.promote(replica))
          return true
        })
        .catch((error: unknown) =>
          clock.deliver(() => host.crash(`promoted replica of ${nodeId} failed: ${errorMessage(error)}`)),
        )
    },
  }
  watchSilentOwners(
    {
      nodeId: host.name,
      clock,
      held: () => replication.held(),
      isLinked: owner => transport.isUp(owner),
      isOwnerRunning: replica => promotedReplicas.isOwnerRunning(replica),
      members: host.members,
    },
    replica => promotions.prepare(replica),
  )
  return { store, replication, promotedReplicas, places }
}
