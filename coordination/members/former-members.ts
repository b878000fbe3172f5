/**
 * The record of a former member (`former/<node>`, PROTOCOL 7.5). It replaces the keys of a node that was retired long ago. No node
 * loads or watches these records; they are read by id.
 *
 * Invariant: the record counts only while the node has no incarnation key. A process that returns under the id restores the node's keys
 * from it first, and is then fenced, or finds its disk stale, as if they had never been removed.
 */
import type { Incarnation, NodeId } from '../../core/ids.ts'
import { partialFormat, type JsonFormat } from '../../core/json-format.ts'
import type { CoordinationEntry, CoordinationOperation } from '../../core/ports/coordination-store.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { encodeIncarnation, type IncarnationRecord } from '../records/incarnation-record.ts'
import { encodeRecord, parseRecord } from '../records/json-record.ts'
import type { CoordinationKeys } from '../records/keys.ts'
import { encodeReplicaRecord, replicaRecordFormat, type ReplicaRecord } from '../records/replica-record.ts'
import { entryOf, isAbsent, newNonce, readOnly, resultOf } from '../store/store-calls.ts'

interface FormerMember extends Pick<IncarnationRecord, 'isForgotten' | 'protocolLevel'> {
  /** The node's last incarnation. It has ended, like all earlier ones. */
  readonly incarnation: Incarnation
  readonly replicas?: Pick<ReplicaRecord, 'epoch' | 'generation' | 'disks' | 'promotedReplica'> | undefined
}

const format = partialFormat<FormerMember>({
  replicas: ['replicas', replicaRecordFormat as JsonFormat<NonNullable<FormerMember['replicas']>>],
})

type StoreContext = Pick<CoordinationContext, 'store' | 'keys'>

/** Returns the writes that replace a retired node's keys with its record. */
export function archiveWrites(
  keys: CoordinationKeys,
  nodeId: NodeId,
  { incarnation, isForgotten, protocolLevel }: FormerMember,
  record: ReplicaRecord | undefined,
): CoordinationOperation[] {
  const replicas = record && {
    epoch: record.epoch,
    generation: record.generation,
    disks: record.disks,
    promotedReplica: record.promotedReplica,
  }
  const value = encodeRecord(format.toJson({ incarnation, isForgotten, protocolLevel, replicas }))
  const replaced = [
    keys.incarnation(nodeId),
    keys.replicaRecord(nodeId),
    keys.checkpoint(nodeId),
    keys.lastClaim(nodeId),
  ]
  return [
    { type: 'put', key: keys.formerMember(nodeId), value },
    ...replaced.map(key => ({ type: 'delete' as const, key })),
  ]
}

/** Returns undefined if the node has an incarnation key, or is unknown. Rejects with COORDINATION_UNAVAILABLE. */
export async function readFormerMember(
  { store, keys }: StoreContext,
  nodeId: NodeId,
): Promise<FormerMember | undefined> {
  const read = readOnly([keys.incarnation(nodeId), keys.formerMember(nodeId)])
  const [current, former] = resultOf(await store.transact(read)).results.map(entryOf)
  return current === undefined && former !== undefined ? decodeFormerMember(former) : undefined
}

/**
 * Restores the keys of a former member, as those of a retired node. Does nothing for any other id. Rejects with COORDINATION_UNAVAILABLE.
 */
export async function restoreFormerMember(
  context: StoreContext & Pick<CoordinationContext, 'clock' | 'random'>,
  nodeId: NodeId,
): Promise<void> {
  const former = await readFormerMember(context, nodeId)
  if (former === undefined) return
  const { store, keys, clock, random } = context
  const { replicas, ...last } = former
  const nonce = newNonce(random)
  const mark = { nonce, ...last, overUpTo: last.incarnation, isRetired: true, endedAtMs: clock.wallNow() }
  const key = keys.incarnation(nodeId)
  const success: CoordinationOperation[] = [{ type: 'put', key, value: encodeIncarnation(mark) }]
  if (replicas !== undefined) {
    const value = encodeReplicaRecord({ nonce, ...replicas, replicas: [] })
    success.push({ type: 'put', key: keys.replicaRecord(nodeId), value })
  }
  resultOf(await store.transact({ compare: [isAbsent(key)], success, failure: [] }))
}

function decodeFormerMember({ value }: CoordinationEntry): FormerMember | undefined {
  const fields = parseRecord(value)
  return fields !== undefined && Number.isSafeInteger(fields['incarnation'])
    ? format.fromJson(fields)
    : undefined
}
