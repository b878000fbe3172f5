import type { NodeConfig } from '../../config/schema.ts'
import { inSyncPolicyOf } from '../../../core/in-sync-policy.ts'
import { limits } from '../../../core/limits.ts'
import type { Random } from '../../../core/ports/random.ts'
import type { LocalStoreReplication } from '../../storage/replication/local-store-replication.ts'
import { bootId, machineRun } from '../../system/boot-id.ts'

export async function replicationOptions(
  { sessions, storage }: NodeConfig,
  random: Random,
): Promise<ConstructorParameters<typeof LocalStoreReplication>[1]> {
  return {
    random,
    // A promoted replica is replicated even if its host is not.
    replicaCount: Math.max(1, sessions.replicationFactor - 1),
    lagMs: sessions.replicaLagMsMax,
    inSyncPolicy: inSyncPolicyOf(sessions.replicationFactor, sessions.inSyncReplicasMin),
    machineRun: await machineRun(storage.sync),
    bootId: await bootId(),
    changesBytesMax: limits.replicaChangesBytesMax,
    backlogBytesMax: limits.replicaBacklogBytesMax,
  }
}
