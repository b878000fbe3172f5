/**
 * Writes this node's record of in-sync replicas (`copies/<node>`).
 *
 * Invariant: `possible` includes every replica the record may list in the current epoch, so until a write is confirmed it has both
 * the old and the new ones. Every write requires this incarnation to be registered and compares the record's revision,
 * so a delayed write of unknown outcome cannot overwrite a later one.
 */
import { Backoff } from '../../core/backoff.ts'
import type { NodeId } from '../../core/ids.ts'
import type { InSyncRecord, NamedReplica } from '../../core/ports/replication/in-sync-record.ts'
import type { CoordinationCompare } from '../../core/ports/coordination-store.ts'
import {
  type ReplicaRecord,
  decodeReplicaRecord,
  encodeReplicaRecord,
  withDisk,
} from '../records/replica-record.ts'
import type { ClusterEpoch } from '../store/cluster-epoch.ts'
import { isAtRevision, newNonce } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface ReplicaRecordWriterContext extends Omit<CoordinationContext, 'logger'> {
  readonly disk: string
  /** Set if this broker is a promoted replica: the member that hosts it. */
  readonly promotedOn?: NodeId | undefined
  readonly epoch: Pick<ClusterEpoch, 'current' | 'claimed'>
  /** Returns comparisons that hold while this incarnation is registered. */
  readonly registered: () => readonly CoordinationCompare[]
}

interface StoredRecord {
  readonly record: ReplicaRecord | undefined
  readonly revision: number
}

export class ReplicaRecordWriter implements InSyncRecord {
  readonly #context: ReplicaRecordWriterContext
  readonly #onChanged: (() => void)[] = []
  /** The record as last read or written, ignoring one that shows this incarnation's own failover. */
  #record: ReplicaRecord | undefined
  #revision = 0
  #wanted: readonly NamedReplica[] = []
  /** Replicas listed by writes that are in flight or of unknown outcome. */
  #unsettled: readonly NamedReplica[] = []
  #isWriting = false
  #isStopped = false

  constructor(context: ReplicaRecordWriterContext) {
    this.#context = context
  }

  /** Reads the record left by earlier incarnations. Call once registered. Rejects with COORDINATION_UNAVAILABLE. */
  async start(): Promise<void> {
    this.#adopt(await this.#read())
    this.#wanted = this.#eligible()
  }

  get possible(): readonly NamedReplica[] {
    const eligible = this.#eligible()
    // The usual case, which every commit reads several times.
    if (this.#unsettled.length === 0 && (eligible === this.#wanted || this.#wanted.length === 0))
      return eligible
    const named = [...eligible, ...this.#unsettled, ...this.#wanted]
    return [...new Map(named.map(replica => [replica.name, replica])).values()]
  }

  get hasInSyncReplica(): boolean {
    return this.#eligible().length > 0
  }

  want(replicas: readonly NamedReplica[]): void {
    this.#wanted = replicas
    this.#notify()
    void this.#write()
  }

  onChanged(listener: () => void): void {
    this.#onChanged.push(listener)
  }

  /** Rewrites the record if it is outdated. Called when this node has claimed all its sessions in the current store epoch. */
  epochChanged(): void {
    this.#notify()
    void this.#write()
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Returns the replicas eligible for failover. Those listed in another epoch are not. */
  #eligible(): readonly NamedReplica[] {
    return this.#record?.epoch === this.#context.epoch.current ? this.#record.replicas : []
  }

  get #isWritten(): boolean {
    const { epoch } = this.#context
    if (epoch.claimed !== epoch.current) return true
    return this.#unsettled.length === 0 && namesOf(this.#eligible()) === namesOf(this.#wanted)
  }

  /** Writes the record until it lists exactly the wanted replicas; in a new epoch, only after `epochChanged`. Never rejects. */
  async #write(): Promise<void> {
    if (this.#isWriting) return
    this.#isWriting = true
    const { clock, random } = this.#context
    const backoff = new Backoff(clock, random, 50, 1000)
    while (!this.#isStopped && !this.#isWritten) {
      const isDone = await this.#tryWrite().catch(() => false)
      this.#notify()
      if (!isDone) await backoff.pause()
    }
    this.#isWriting = false
  }

  async #tryWrite(): Promise<boolean> {
    const { store, random, keys, nodeId, promotedOn, epoch, registered } = this.#context
    const key = keys.replicaRecord(nodeId)
    const replicas = this.#wanted
    const record = {
      nonce: newNonce(random),
      epoch: epoch.current,
      ...this.#authority(),
      promotedReplica: promotedOn,
      replicas,
    }
    const unsettled = this.#unsettled
    this.#unsettled = [...unsettled, ...replicas]
    const outcome = await store.transact({
      compare: [isAtRevision(key, this.#revision), ...registered()],
      success: [{ type: 'put', key, value: encodeReplicaRecord(record) }],
      failure: [],
    })
    if (outcome.outcome === 'done' && outcome.result.succeeded) {
      this.#record = record
      this.#revision = outcome.result.revision
      // Earlier writes of unknown outcome can no longer be applied.
      this.#unsettled = []
      return true
    }
    if (outcome.outcome !== 'unknown') this.#unsettled = unsettled
    if (outcome.outcome !== 'done') return false
    const stored = await this.#read()
    // Ignore a record of this node's own failover: it omits the promoted replica, so writes could commit without reaching that one.
    if (!this.#isPromotion(stored.record)) this.#adopt(stored)
    return false
  }

  /** True if `record` shows that one of this incarnation's replicas was promoted. */
  #isPromotion(record: ReplicaRecord | undefined): boolean {
    const { epoch, disk } = this.#context
    if (record?.epoch !== epoch.current || record.disks.includes(disk)) return false
    const mayBeListed = this.hasInSyncReplica || this.#unsettled.length > 0
    return mayBeListed && record.generation > (this.#record?.generation ?? 1)
  }

  #authority(): Pick<ReplicaRecord, 'generation' | 'disks'> {
    const { disk, promotedOn } = this.#context
    const { generation = 1, disks = [] } = this.#record ?? {}
    // A replaced store has lost the promotion. Record it again, so that the failed node's disks stay stale.
    if (promotedOn !== undefined && !disks.includes(disk))
      return { generation: generation + 1, disks: [disk] }
    return { generation, disks: withDisk(disks, disk) }
  }

  async #read(): Promise<StoredRecord> {
    const { store, keys, nodeId } = this.#context
    const { entry } = await store.get(keys.replicaRecord(nodeId))
    return { record: entry && decodeReplicaRecord(entry), revision: entry?.modRevision ?? 0 }
  }

  #adopt({ record, revision }: StoredRecord): void {
    this.#record = record
    // Writes that compare another revision can no longer be applied.
    if (revision !== this.#revision) this.#unsettled = []
    this.#revision = revision
  }

  #notify(): void {
    for (const listener of this.#onChanged) listener()
  }
}

function namesOf(replicas: readonly NamedReplica[]): string {
  return replicas.map(({ name }) => name).join()
}
