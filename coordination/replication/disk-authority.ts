/**
 * Decides whether this node may start from the data on its disk. It may not after a failover to a replica.
 *
 * Invariant: an incarnation starts in a transaction that finds the replica record unchanged since this check, so either
 * this node restarts or its replica is promoted, never both.
 */
import { GrapevineError } from '../../core/errors.ts'
import type { NodeId } from '../../core/ids.ts'
import type { CoordinationCompare, CoordinationOperation } from '../../core/ports/coordination-store.ts'
import type { PrimaryDiskMark, EpochMemory } from '../../core/ports/storage/epoch-memory.ts'
import {
  type ReplicaRecord,
  decodeReplicaRecord,
  encodeReplicaRecord,
  predatesDiskMark,
  withDisk,
} from '../records/replica-record.ts'
import { decodeIncarnation, type StoredIncarnation } from '../records/incarnation-record.ts'
import { restoreFormerMember } from '../members/former-members.ts'
import { isAtRevision, newNonce } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface DiskAuthorityContext extends Pick<
  CoordinationContext,
  'store' | 'clock' | 'random' | 'keys' | 'nodeId'
> {
  /** Id of this node's data directory; undefined if it has none, and so nothing to lose. */
  readonly disk: string | undefined
  /** True if the data on disk belongs to another node id, under which this node last joined. */
  readonly isRenamed: boolean
  readonly epochMemory?: EpochMemory
}

/** Additions to the transaction that starts an incarnation. */
export interface StartWrites {
  readonly compare: readonly CoordinationCompare[]
  readonly operations: readonly CoordinationOperation[]
}

export class DiskAuthority {
  readonly #context: DiskAuthorityContext
  /** True once `isDiskStale` has told the caller to delete the stale data. */
  #isCleared = false

  constructor(context: DiskAuthorityContext) {
    this.#context = context
  }

  /** True if the data on disk is stale and must be deleted before joining. Rejects with COORDINATION_UNAVAILABLE. */
  async isDiskStale(): Promise<boolean> {
    const { store, keys, nodeId } = this.#context
    await restoreFormerMember(this.#context, nodeId)
    const { entry } = await store.get(keys.replicaRecord(nodeId))
    const record = entry && decodeReplicaRecord(entry)
    this.#isCleared = this.#isElsewhere(record) && (await this.#newerDiskMark(record)) === undefined
    return this.#isCleared
  }

  /** Returns the replica record part of a start transaction. Throws NODE_ID_TAKEN if a past or pending failover prevents the start. */
  async begin(epoch: number): Promise<StartWrites> {
    const { store, random, keys, nodeId, disk, isRenamed } = this.#context
    const key = keys.replicaRecord(nodeId)
    const { entry } = await store.get(key)
    const record = entry && decodeReplicaRecord(entry)
    const compare = [isAtRevision(key, entry?.modRevision ?? 0)]
    const replaceWith = (next: Omit<ReplicaRecord, 'nonce'>): StartWrites => {
      const value = encodeReplicaRecord({ ...next, nonce: newNonce(random) })
      return { compare, operations: [{ type: 'put', key, value }] }
    }
    const isKnown = record === undefined ? !isRenamed : record.disks.includes(disk ?? '')
    if (disk === undefined) return { compare, operations: [] }
    if (isKnown) {
      if (record === undefined || !(await this.#isOutdated(record))) return { compare, operations: [] }
      return replaceWith({ ...record, replicas: [] })
    }
    const diskMark = await this.#newerDiskMark(record)
    if (diskMark !== undefined)
      return replaceWith({ epoch, generation: diskMark.generation + 1, disks: [disk], replicas: [] })
    // A failover happened after `isDiskStale` was called.
    if (this.#isElsewhere(record) && !this.#isCleared) throw elsewhere(nodeId, record?.promotedReplica)
    const { generation = 1, disks = [], promotedReplica, replicas = [] } = record ?? {}
    const [other = promotedReplica] = replicas.map(replica => replica.nodeId)
    if (other === undefined)
      return replaceWith({ epoch, generation, disks: withDisk(disks, disk), replicas: [] })
    if ((await this.#lastIncarnation())?.isRetired !== true) throw elsewhere(nodeId, other)
    return replaceWith({ epoch, generation: generation + 1, disks: [disk], replicas: [] })
  }

  /**
   * Returns the epoch and generation saved on this disk if the record is older (a restored backup). The disk is then
   * authoritative. Returns undefined if `isRenamed`, since the saved values belong to another node id.
   */
  async #newerDiskMark(record: ReplicaRecord | undefined): Promise<PrimaryDiskMark | undefined> {
    const { isRenamed, epochMemory } = this.#context
    const diskMark = isRenamed ? undefined : (await epochMemory?.load())?.title
    return record !== undefined && predatesDiskMark(record, diskMark) ? diskMark : undefined
  }

  /**
   * True if this disk is not listed in the record, and either its data belongs to another node id or the record is past generation 1 (as
   * after a failover). The disk is then stale, unless `#newerDiskMark` shows that the record is outdated.
   */
  #isElsewhere(record: ReplicaRecord | undefined): boolean {
    const { disk, isRenamed } = this.#context
    if (disk === undefined || record?.disks.includes(disk) === true) return false
    return isRenamed || (record !== undefined && record.generation > 1)
  }

  /** True if replicas are listed but stale, because the last incarnation ran a release without replication. */
  async #isOutdated({ replicas }: ReplicaRecord): Promise<boolean> {
    return replicas.length > 0 && (await this.#lastIncarnation())?.mindsCopies === false
  }

  async #lastIncarnation(): Promise<StoredIncarnation | undefined> {
    const { store, keys, nodeId } = this.#context
    const { entry } = await store.get(keys.incarnation(nodeId))
    return entry && decodeIncarnation(entry, 1)
  }
}

function elsewhere(nodeId: NodeId, holder: NodeId | undefined): GrapevineError {
  return new GrapevineError(
    'NODE_ID_TAKEN',
    `the sessions of ${nodeId} are replicated on ${holder ?? 'another node'}; until failover has migrated them to other members, no process can join as ` +
      `${nodeId}: wait, or start this node with another node.id; if the sessions are permanently lost, run: grapevine nodes forget ${nodeId}`,
  )
}
