import { resolveNodeId } from '../../../coordination/replication/node-name.ts'
import { decodeReplicaRecord } from '../../../coordination/records/replica-record.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import type { CoordinationContext } from '../../../coordination/coordination-context.ts'
import type { NodeConfig } from '../../config/schema.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { CoordinationStore } from '../../../core/ports/coordination-store.ts'
import type { PrimaryDiskMark } from '../../../core/ports/storage/epoch-memory.ts'
import type { BrokerOptions } from '../broker-ports.ts'

/**
 * Returns the member id to join under. If a failover is still using the configured id, the id gets a suffix, unless it would be too long;
 * later starts on this disk normally keep the suffix. Rejects with COORDINATION_UNAVAILABLE, or with NODE_ID_TAKEN if it finds the node
 * running elsewhere.
 */
export async function joiningName(
  context: Omit<CoordinationContext, 'nodeId'>,
  { node, coordination }: NodeConfig,
  past: { readonly disk: string; readonly lastName: NodeId; readonly diskMark: PrimaryDiskMark | undefined },
): Promise<Pick<BrokerOptions, 'nodeId' | 'configuredId'>> {
  const { logger } = context
  // With default settings, a running replica host normally begins a failover within two lease TTLs of the failure. It waits longer if the
  // node has a restart notice or had migrated all its sessions.
  const patienceMs = 2 * coordination.leaseTtlMs
  const onWaiting = (): void =>
    logger.info(
      'waiting to join: another process of this node may still be running, or its failover is in progress',
      { event: 'node.waiting-to-join' },
    )
  const name = await resolveNodeId(context, { nodeId: node.id, ...past, patienceMs, onWaiting })
  if (name === node.id) return { nodeId: name }
  if (name !== past.lastName)
    logger.warn('this node was failed over, so it joins under a new member id', {
      event: 'node.renamed',
      name,
    })
  return { nodeId: name, configuredId: node.id }
}

/** True if the replica of member `name` was promoted and its record no longer lists this disk. Rejects with COORDINATION_UNAVAILABLE. */
export async function isFailedOver(
  store: CoordinationStore,
  cluster: string,
  { name, ownDirId }: { readonly name: NodeId; readonly ownDirId: string },
): Promise<boolean> {
  const { entry } = await store.get(coordinationKeys(cluster).replicaRecord(name))
  const { promotedReplica, disks = [] } = (entry && decodeReplicaRecord(entry)) ?? {}
  return promotedReplica !== undefined && !disks.includes(ownDirId.split('.')[0] ?? '')
}
