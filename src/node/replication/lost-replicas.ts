import type { Coordinator } from '../../../coordination/coordinator.ts'
import { decodeReplicaRecord, encodeReplicaRecord } from '../../../coordination/records/replica-record.ts'
import { isAtRevision, newNonce, resultOf } from '../../../coordination/store/store-calls.ts'
import type { CoordinationContext } from '../../../coordination/coordination-context.ts'
import type { ReplicaStores } from '../../../core/ports/replication/replica-stores.ts'
import type { PromotedReplicas, StoreReplication } from '../../../core/ports/replication/store-replication.ts'

export interface LostReplicasContext extends Omit<CoordinationContext, 'clock'> {
  readonly coordinator: Pick<Coordinator, 'members' | 'knownNodes'>
  readonly replication: Pick<StoreReplication, 'held'>
  readonly promotedReplicas: Pick<PromotedReplicas, 'nodes'>
  readonly places: Pick<ReplicaStores, 'list'>
}

/**
 * Removes this node from the replica records of offline nodes if it no longer has the recorded replica, so that the cluster does not wait
 * for a promotion. A replica whose `name` and `disk` both differ from the record's also counts as lost. Rejects with
 * COORDINATION_UNAVAILABLE.
 */
export async function removeLostReplicas(context: LostReplicasContext): Promise<void> {
  const { nodeId, random, logger, store, keys, coordinator, replication, promotedReplicas, places } = context
  const { entries } = await store.range(keys.copies)
  const there = await places.list()
  for (const entry of entries) {
    const record = decodeReplicaRecord(entry)
    const owner = entry.key.slice(keys.copies.length)
    if (record === undefined || coordinator.knownNodes.retired.has(owner)) continue
    if (coordinator.members.some(member => member.nodeId === owner)) continue
    const isHere = record.standIn === nodeId || record.copies.some(replica => replica.nodeId === nodeId)
    if (!isHere || promotedReplicas.nodes?.includes(owner) === true) continue
    const held = replication.held().find(replica => replica.nodeId === owner)
    // A replica that cannot be opened right now may still be intact.
    if (held === undefined && there.includes(owner)) continue
    if (held !== undefined && record.disks.includes(held.disk)) continue
    if (record.copies.some(({ name }) => name === held?.name)) continue
    const { standIn, ...rest } = record
    const next = {
      ...{ ...rest, nonce: newNonce(random) },
      ...(standIn === nodeId ? {} : { standIn }),
      copies: record.copies.filter(replica => replica.nodeId !== nodeId),
    }
    const outcome = await store.transact({
      compare: [isAtRevision(entry.key, entry.modRevision)],
      success: [{ type: 'put', key: entry.key, value: encodeReplicaRecord(next) }],
      failure: [],
    })
    if (resultOf(outcome).succeeded)
      logger.warn(
        next.copies.length > 0
          ? 'a replica of an offline node is lost; another one is still eligible for failover'
          : 'the replica of an offline node is lost: its sessions are unavailable until the node returns',
        { event: 'replica.lost', of: owner },
      )
  }
}
