import { isNodeIdValue, type Incarnation, type NodeId } from '../../core/ids.ts'
import { partialFormat } from '../../core/json-format.ts'
import { isInteger, isNumber, isString, listOf, objectOf } from '../../core/json-value.ts'
import { requiredFields, validFields } from '../../core/json-value.ts'
import type { NamedReplica } from '../../core/ports/replication/in-sync-record.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import type { PrimaryDiskMark } from '../../core/ports/storage/epoch-memory.ts'
import { encodeRecord, parseRecord } from './json-record.ts'

/** Which disk holds a node's current data, and which replicas are eligible for failover (PROTOCOL 16). Not leased. */
export interface ReplicaRecord {
  /** Changes with every write. */
  readonly nonce: string
  /** Store epoch in which the replicas were listed. In a later epoch they are not eligible for failover. */
  readonly epoch: number
  /** Incremented whenever the node's other disks become stale, for example when a replica is promoted. */
  readonly generation: number
  /** Data directories used in this generation, newest last. After generation 1, any other disk is stale unless `predatesDiskMark`. */
  readonly disks: readonly string[]
  /** After a failover: the node that hosts the promoted replica. */
  readonly promotedReplica?: NodeId | undefined
  /**
   * The incarnation of `promotedReplica` that promoted the replica. Written only by a promotion that leaves another replica in `replicas`.
   */
  readonly promotedBy?: Incarnation
  /** In-sync replicas: each has everything that was acknowledged. */
  readonly replicas: readonly NamedReplica[]
  /** While the node's incarnation key is at this revision, the node requests immediate failover. */
  readonly leftAt?: number
}

const requiredShape = {
  nonce: isString,
  epoch: isInteger,
  generation: isInteger,
  disks: listOf(isString),
  replicas: listOf(objectOf({ nodeId: isNodeIdValue, name: isString })),
}
const optionalShape = { promotedReplica: isString, promotedBy: isNumber, leftAt: isNumber }

/** Also fits the part of a record that a former member's record keeps. */
export const replicaRecordFormat = partialFormat<Partial<ReplicaRecord>>({
  promotedReplica: 'standIn',
  replicas: 'copies',
})

export function encodeReplicaRecord(record: ReplicaRecord): Uint8Array {
  return encodeRecord(replicaRecordFormat.toJson(record))
}

export function decodeReplicaRecord({ value }: Pick<CoordinationEntry, 'value'>): ReplicaRecord | undefined {
  const fields = replicaRecordFormat.fromJson(parseRecord(value) ?? {})
  const required = requiredFields(fields, requiredShape)
  return required && { ...required, ...validFields(fields, optionalShape) }
}

/** True if the record is older than `diskMark`, the epoch and generation saved on this disk: the store was restored from a backup. */
export function predatesDiskMark(
  { epoch, generation }: ReplicaRecord,
  diskMark: PrimaryDiskMark | undefined,
): diskMark is PrimaryDiskMark {
  if (diskMark === undefined) return false
  return epoch < diskMark.epoch || (epoch === diskMark.epoch && generation < diskMark.generation)
}

/** Maximum data directories remembered per node. A node that returns to a remembered one keeps its data. */
const DISKS_MAX = 16

export function withDisk(disks: readonly string[], disk: string): readonly string[] {
  return [...disks.filter(other => other !== disk), disk].slice(-DISKS_MAX)
}
