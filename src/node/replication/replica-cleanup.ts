/**
 * Deletes hosted replicas whose node is now replicated elsewhere, is no longer replicated, or is retired.
 *
 * Invariant: a replica is deleted only when it can no longer be promoted. It stops acknowledging writes before its node's replica record is
 * read for the last time. The replica of an offline node that is not retired is kept: it may be the only copy of that node's sessions.
 */
import type { CoordinationContext } from '../../../coordination/coordination-context.ts'
import type { Coordinator } from '../../../coordination/coordinator.ts'
import { decodeReplicaRecord, encodeReplicaRecord } from '../../../coordination/records/replica-record.ts'
import { decodeIncarnation } from '../../../coordination/records/incarnation-record.ts'
import { isAtRevision, newNonce, resultOf } from '../../../coordination/store/store-calls.ts'
import { errorMessage } from '../../../core/errors.ts'
import type { NodeId } from '../../../core/ids.ts'
import { isReplicatedTo } from '../../../core/ports/membership.ts'
import type { ReplicaStores } from '../../../core/ports/replication/replica-stores.ts'
import type { Store } from '../../../core/ports/storage/store.ts'
import type {
  HostedReplica,
  PromotedReplicas,
  StoreReplication,
} from '../../../core/ports/replication/store-replication.ts'

interface ReplicaCleanupContext extends CoordinationContext {
  readonly coordinator: Pick<Coordinator, 'members' | 'knownNodes'>
  readonly promotedReplicas: Pick<PromotedReplicas, 'nodes'>
  readonly replication: Pick<StoreReplication, 'held' | 'release'>
  readonly places: Pick<ReplicaStores, 'list'> & {
    /** Closes the store and deletes it if `mayGo` resolves to true. Concurrent opens wait. */
    empty(nodeId: NodeId, store: Store, mayGo: () => Promise<boolean>): Promise<boolean>
  }
}

const CHECK_INTERVAL_MS = 60_000
const SHORTAGE_CHECK_INTERVAL_MS = 5000
/** Grace period before deletion. A node that drains and stops is normally retired, but may restart soon and reuse its replica. */
export const DELETE_AFTER_MS = 600_000
/** Applies while a shortage keeps this node drained, which the replica itself may cause. It ends before the next periodic check. */
const HANDOVER_DELETE_AFTER_MS = CHECK_INTERVAL_MS / 2

/** Call only after this node has joined the cluster. */
export function startReplicaCleanup(context: ReplicaCleanupContext): { stop(): void } {
  const { nodeId: self, clock, logger, coordinator, replication, places } = context
  /** When each replica was first found unneeded, by `Clock.now`. */
  const unneededSinceMs = new Map<NodeId, number>()
  let isChecking = false
  const timers = [
    clock.repeat(CHECK_INTERVAL_MS, () => void check()),
    clock.repeat(SHORTAGE_CHECK_INTERVAL_MS, () => {
      if (replication.held().some(({ nodeId }) => isUrgent(nodeId))) void check()
    }),
  ]
  return { stop: () => timers.forEach(timer => timer.cancel()) }

  /** Deletes the replicas that have been unneeded for the grace period. Never rejects. */
  async function check(): Promise<void> {
    if (isChecking) return
    isChecking = true
    try {
      await removeLostReplicas(context)
      for (const nodeId of await places.list()) {
        const sinceMs = unneededSinceMs.get(nodeId) ?? clock.now()
        if (!isUnneeded(nodeId)) unneededSinceMs.delete(nodeId)
        else if (clock.now() - sinceMs < graceMsOf(nodeId) && !isUrgent(nodeId))
          unneededSinceMs.set(nodeId, sinceMs)
        else await remove(nodeId)
      }
    } catch (error) {
      logger.debug('cannot check for unneeded replicas; retrying later', {
        event: 'replica.cleanup-failed',
        reason: errorMessage(error),
      })
    }
    isChecking = false
  }

  function graceMsOf(owner: NodeId): number {
    // A former member has had its grace. The period restarts with this process, so frequent restarts would otherwise keep every replica.
    if (coordinator.knownNodes.isRetired(owner) && !coordinator.knownNodes.retired.has(owner)) return 0
    const own = coordinator.members.find(member => member.nodeId === self)
    return own?.isHandingOver === true ? HANDOVER_DELETE_AFTER_MS : DELETE_AFTER_MS
  }

  /** True if this node is full and `owner` has an in-sync replica elsewhere, so that no grace period applies. */
  function isUrgent(owner: NodeId): boolean {
    if (coordinator.members.find(member => member.nodeId === self)?.health === undefined) return false
    const replica = coordinator.members.find(member => member.nodeId === owner)?.replica
    return replica !== undefined && replica.behindSinceMs === undefined && isUnneeded(owner)
  }

  /** True if `owner` is retired, or is running and does not report this node as its replica host. */
  function isUnneeded(owner: NodeId): boolean {
    const member = coordinator.members.find(other => other.nodeId === owner)
    if (member === undefined) return coordinator.knownNodes.isRetired(owner)
    return member.promotedReplica === undefined && !isReplicatedTo(member, self)
  }

  async function remove(nodeId: NodeId): Promise<void> {
    const replica = replication.held().find(held => held.nodeId === nodeId) ?? { nodeId, name: '', disk: '' }
    if (!(await isUnreferenced(replica))) return
    const store = replication.release(replica)
    // Keep a replica that cannot be opened or has been promoted.
    if (store === undefined) return
    const isGone = await places.empty(nodeId, store, () => isUnreferenced(replica))
    if (!isGone) return
    unneededSinceMs.delete(nodeId)
    logger.info(
      'deleted an unneeded replica: its node is no longer replicated here or has left permanently',
      { event: 'replica.deleted', of: nodeId },
    )
  }

  /**
   * True if the replica record of `nodeId` is missing or lists none of this host, `name` and `disk`, or if `nodeId` is retired and this
   * call has cleared the record's replicas. Rejects with COORDINATION_UNAVAILABLE.
   */
  async function isUnreferenced({ nodeId, name, disk }: HostedReplica): Promise<boolean> {
    const { store, keys, random } = context
    const { entry } = await store.get(keys.replicaRecord(nodeId))
    if (entry === undefined) return true
    const record = decodeReplicaRecord(entry)
    if (record === undefined) return false
    const isNamed = record.replicas.some(replica => replica.nodeId === self || replica.name === name)
    if (!isNamed && !record.disks.includes(disk)) return true
    const { entry: last } = await store.get(keys.incarnation(nodeId))
    if (last === undefined || decodeIncarnation(last, 1)?.isRetired !== true) return false
    const outcome = await store.transact({
      compare: [isAtRevision(entry.key, entry.modRevision), isAtRevision(last.key, last.modRevision)],
      success: [
        {
          type: 'put',
          key: entry.key,
          value: encodeReplicaRecord({ ...record, nonce: newNonce(random), replicas: [] }),
        },
      ],
      failure: [],
    })
    return resultOf(outcome).succeeded
  }
}

/**
 * Removes this node from the replica records of offline nodes if it no longer has the recorded replica, so that the cluster does not wait
 * for a promotion. A replica whose `name` and `disk` both differ from the record's also counts as lost. Rejects with
 * COORDINATION_UNAVAILABLE.
 */
async function removeLostReplicas(context: ReplicaCleanupContext): Promise<void> {
  const { nodeId, random, logger, store, keys, coordinator, replication, promotedReplicas, places } = context
  const { entries } = await store.range(keys.replicaRecords)
  const there = await places.list()
  for (const entry of entries) {
    const record = decodeReplicaRecord(entry)
    const owner = entry.key.slice(keys.replicaRecords.length)
    if (record === undefined || coordinator.knownNodes.retired.has(owner)) continue
    if (coordinator.members.some(member => member.nodeId === owner)) continue
    const isHere =
      record.promotedReplica === nodeId || record.replicas.some(replica => replica.nodeId === nodeId)
    if (!isHere || promotedReplicas.nodes?.includes(owner) === true) continue
    const held = replication.held().find(replica => replica.nodeId === owner)
    // A replica that cannot be opened right now may still be intact.
    if (held === undefined && there.includes(owner)) continue
    if (held !== undefined && record.disks.includes(held.disk)) continue
    if (record.replicas.some(({ name }) => name === held?.name)) continue
    const { promotedReplica, ...rest } = record
    const next = {
      ...rest,
      nonce: newNonce(random),
      ...(promotedReplica === nodeId ? {} : { promotedReplica }),
      replicas: record.replicas.filter(replica => replica.nodeId !== nodeId),
    }
    const outcome = await store.transact({
      compare: [isAtRevision(entry.key, entry.modRevision)],
      success: [{ type: 'put', key: entry.key, value: encodeReplicaRecord(next) }],
      failure: [],
    })
    if (resultOf(outcome).succeeded)
      logger.warn(
        next.replicas.length > 0
          ? 'a replica of an offline node is lost; another one is still eligible for failover'
          : 'the replica of an offline node is lost: its sessions are unavailable until the node returns',
        { event: 'replica.lost', of: owner },
      )
  }
}
