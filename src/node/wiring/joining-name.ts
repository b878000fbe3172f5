import { resolveNodeId } from '../../../coordination/replication/node-name.ts'
import { decodeReplicaRecord } from '../../../coordination/records/replica-record.ts'
import { decodeMember } from '../../../coordination/records/member-record.ts'
import { CoordinationKeys } from '../../../coordination/records/keys.ts'
import type { CoordinationContext } from '../../../coordination/coordination-context.ts'
import { supports } from '../../../core/capabilities.ts'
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
  context: Omit<CoordinationContext, 'keys' | 'nodeId'>,
  { node, coordination }: NodeConfig,
  {
    ownDirId,
    isWorker,
    ...past
  }: {
    readonly ownDirId: string
    readonly lastName: NodeId
    readonly diskMark: PrimaryDiskMark | undefined
    readonly isWorker: boolean
  },
): Promise<Pick<BrokerOptions, 'nodeId' | 'configuredId'>> {
  const { store, logger } = context
  const [disk = ''] = ownDirId.split('.')
  const keys = new CoordinationKeys(node.cluster)
  const settle = (patienceMs: number, onWaiting?: () => void): Promise<NodeId> =>
    resolveNodeId(
      { ...context, keys },
      { nodeId: node.id, disk, ...past, patienceMs, ...(onWaiting && { onWaiting }) },
    )
  // With default settings, a running replica host normally begins a failover within two lease TTLs of the failure. It waits longer if the
  // node has a restart notice or had migrated all its sessions.
  const failoverMs = 2 * coordination.leaseTtlMs
  const name = await settle(failoverMs, () => {
    logger.info(
      'waiting to join: another process of this node may still be running, or its failover is in progress',
      { event: 'node.waiting-to-join' },
    )
  })
  if (name === node.id) return { nodeId: name }
  // Older releases know a node only by its member id. If any member runs such a release now, a renamed node without workers shows its
  // suffixed id to operators until it restarts, and a worker waits for its failover to end instead of taking a new id.
  const isMixed = await hasOlderMembers(store, keys)
  if (isMixed && isWorker && name !== past.lastName) {
    logger.warn(
      'this node is being failed over and starts when the failover completes; if its replica is permanently lost, run: grapevine nodes forget NODE --force',
      { event: 'node.waiting-for-failover' },
    )
    const settled = await settle(Infinity)
    return settled === node.id ? { nodeId: settled } : { nodeId: settled, configuredId: node.id }
  }
  if (name !== past.lastName)
    logger.warn('this node was failed over, so it joins under a new member id', {
      event: 'node.renamed',
      name,
    })
  return isMixed && !isWorker ? { nodeId: name } : { nodeId: name, configuredId: node.id }
}

async function hasOlderMembers(store: CoordinationStore, keys: CoordinationKeys): Promise<boolean> {
  const { entries } = await store.range(keys.members)
  // The member's id is irrelevant here, so a placeholder is passed.
  return entries.some(({ value }) => !supports(decodeMember('any', 1, value) ?? {}, 'repeatedFailover'))
}

/** True if the replica of member `name` was promoted and its record no longer lists this disk. Rejects with COORDINATION_UNAVAILABLE. */
export async function isFailedOver(
  store: CoordinationStore,
  cluster: string,
  { name, ownDirId }: { readonly name: NodeId; readonly ownDirId: string },
): Promise<boolean> {
  const { entry } = await store.get(new CoordinationKeys(cluster).replicaRecord(name))
  const { standIn, disks = [] } = (entry && decodeReplicaRecord(entry)) ?? {}
  return standIn !== undefined && !disks.includes(ownDirId.split('.')[0] ?? '')
}
