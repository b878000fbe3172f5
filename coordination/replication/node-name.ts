import { isNodeId, type NodeId } from '../../core/ids.ts'
import { pause } from '../../core/backoff.ts'
import type { PrimaryDiskMark } from '../../core/ports/storage/epoch-memory.ts'
import { decodeReplicaRecord, predatesDiskMark } from '../records/replica-record.ts'
import { decodeIncarnation } from '../records/incarnation-record.ts'
import { decodeMember } from '../records/member-record.ts'
import { nodeIdTaken } from '../members/earlier-process.ts'
import { restoreFormerMember } from '../members/former-members.ts'
import { withRetries } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

type NodeNameContext = Pick<CoordinationContext, 'store' | 'clock' | 'random' | 'keys'>

export interface NameHistory {
  /** The configured node id. */
  readonly nodeId: NodeId
  readonly disk: string
  /** The node id last used with this disk, or the configured one if it has never joined. */
  readonly lastName: NodeId
  /** Epoch and generation of the replica record that last listed this disk; see `EpochMark`. */
  readonly diskMark: PrimaryDiskMark | undefined
}

interface Subject extends NameHistory {
  /** How long to wait for a pending or running failover to free the configured id. */
  readonly patienceMs: number
  readonly onWaiting?: () => void
}

interface AvailableName {
  readonly name: NodeId
  /** True if this disk has the current data of node `name`, or `name` is `lastName` and has no replica record: no failover to wait for. */
  readonly isOnDisk: boolean
}

const POLL_MS = 250
const STORE_RETRY_MS = 10_000

/**
 * Returns the node id under which this process may join: the id whose current data is on this disk; else the configured
 * id, waiting up to `patienceMs` for any failover of it to end; else `<node>.<number>`, which avoids a deadlock with nodes
 * waiting for replicas hosted here. Rejects with COORDINATION_UNAVAILABLE, or with NODE_ID_TAKEN if the wait ends while
 * the node is running elsewhere.
 */
export async function resolveNodeId(
  context: NodeNameContext,
  { patienceMs, onWaiting, ...subject }: Subject,
): Promise<NodeId> {
  const endMs = context.clock.now() + patienceMs
  for (let isFirst = true; ; isFirst = false) {
    const { name, isOnDisk } = await withRetries(context, STORE_RETRY_MS, () =>
      findAvailableName(context, subject),
    )
    if (isOnDisk || name === subject.nodeId) return name
    if (context.clock.now() >= endMs) {
      if (await withRetries(context, STORE_RETRY_MS, () => isAlive(context, subject.nodeId)))
        throw nodeIdTaken(subject.nodeId)
      return name
    }
    if (isFirst) onWaiting?.()
    await pause(context.clock, POLL_MS)
  }
}

/** Returns the id that `resolveNodeId` would choose now, without waiting. */
export async function findAvailableName(
  context: NodeNameContext,
  { nodeId, disk, lastName, diskMark }: NameHistory,
): Promise<AvailableName> {
  const { store, keys } = context
  await restoreFormerMember(context, lastName)
  const { entries } = await store.range(keys.replicaRecords)
  const records = new Map(
    entries.map(entry => [entry.key.slice(keys.replicaRecords.length), decodeReplicaRecord(entry)] as const),
  )
  // A restored store may list this disk under an earlier id too, or may not know the suffixed id at all.
  const last = records.get(lastName)
  if (last?.disks.includes(disk) ?? (lastName !== nodeId && !records.has(lastName)))
    return { name: lastName, isOnDisk: true }
  for (const [name, record] of records)
    if (record?.disks.includes(disk) === true && isNameOf(nodeId, name)) return { name, isOnDisk: true }
  // No record lists this disk. If the record of `lastName` is missing or older than the epoch and generation saved on the disk,
  // that id still applies.
  if (!records.has(lastName) || (last !== undefined && predatesDiskMark(last, diskMark)))
    return { name: lastName, isOnDisk: true }
  for (let number = 1; ; number++) {
    const name = number === 1 ? nodeId : `${nodeId}.${number}`
    // The id is too long for a suffix. Joining under the configured id fails with NODE_ID_TAKEN until its failover has ended.
    if (!isNodeId(name)) return { name: nodeId, isOnDisk: false }
    const { promotedReplica, replicas = [] } = records.get(name) ?? {}
    if (promotedReplica === undefined && replicas.length === 0) return { name, isOnDisk: false }
    const { entry } = await store.get(keys.incarnation(name))
    if (entry !== undefined && decodeIncarnation(entry, 1)?.isRetired === true)
      return { name, isOnDisk: false }
  }
}

/** True if the node's own process, not a promoted replica, is a member. */
async function isAlive({ store, keys }: NodeNameContext, nodeId: NodeId): Promise<boolean> {
  const { entries } = await store.range(keys.membersOf(nodeId))
  return entries.some(({ value }) => {
    const member = decodeMember(nodeId, 1, value)
    return member !== undefined && member.promotedReplica === undefined
  })
}

/** True if `name` is the configured `nodeId`, with or without the suffix that a node takes after a failover. */
export function isNameOf(nodeId: NodeId, name: string): boolean {
  return name === nodeId || (name.startsWith(`${nodeId}.`) && /^\d+$/.test(name.slice(nodeId.length + 1)))
}
