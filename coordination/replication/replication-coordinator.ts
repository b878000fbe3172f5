/** Replication state in the coordination store: the authoritative disk, the in-sync replicas, and failover. */
import type { CoordinationWatch } from '../../core/ports/coordination-store.ts'
import type { EpochMemory } from '../../core/ports/storage/epoch-memory.ts'
import type { StorePosition } from '../../core/store-position.ts'
import { encodeRecord } from '../records/json-record.ts'
import type { ClusterEpoch } from '../store/cluster-epoch.ts'
import type { Registration } from '../members/registration.ts'
import { withRetries } from '../store/store-calls.ts'
import { ReplicaRecordWriter } from './replica-record-writer.ts'
import { ReplicaRecordWatcher } from './replica-record-watcher.ts'
import { reportPositions } from './position-query.ts'
import { DiskAuthority } from './disk-authority.ts'
import { Failover, type FailoverContext } from './failover.ts'
import { askReplicaHost } from './failover-request.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface ReplicationContext extends CoordinationContext {
  readonly dataDirId: string | undefined
  readonly isRenamed: boolean
  readonly epoch: ClusterEpoch
  readonly epochMemory?: EpochMemory
}

/** How long a starting node retries an unresponsive coordination store. */
const READ_TIMEOUT_MS = 10_000

export class ReplicationCoordinator {
  readonly diskAuthority: DiskAuthority
  readonly records: ReplicaRecordWatcher
  /** While set, no replica that is hosted here is promoted. */
  isPromotionPaused = false
  readonly #context: ReplicationContext
  readonly #disk: string | undefined
  #record: ReplicaRecordWriter | undefined
  #failover: Failover | undefined
  #positionQueries: CoordinationWatch | undefined

  constructor(context: ReplicationContext) {
    this.#context = context
    // Drop the suffix that identifies the directory's location: a moved directory still counts as the same disk.
    this.#disk = context.dataDirId?.split('.')[0]
    this.records = new ReplicaRecordWatcher({ ...context, disk: this.#disk })
    this.diskAuthority = new DiskAuthority({ ...context, disk: this.#disk })
  }

  /** True if the node's data now lives elsewhere, so this disk is stale. Rejects with COORDINATION_UNAVAILABLE. */
  isDiskStale(): Promise<boolean> {
    return withRetries(this.#context, READ_TIMEOUT_MS, () => this.diskAuthority.isDiskStale())
  }

  /** Opens this node's replica record; undefined without a disk. Call once registered. Rejects with COORDINATION_UNAVAILABLE. */
  async openReplicaRecord(registration: Registration): Promise<ReplicaRecordWriter | undefined> {
    if (this.#disk === undefined) return undefined
    const registered = (): ReturnType<Registration['registered']> => registration.registered()
    const promotedOn = registration.description?.promotedReplica
    const record = new ReplicaRecordWriter({ ...this.#context, disk: this.#disk, promotedOn, registered })
    await withRetries(this.#context, READ_TIMEOUT_MS, () => record.start())
    this.#record = record
    return record
  }

  /** Records in the background that all listed replicas have reached `position`. If the write fails, the earlier checkpoint stays valid. */
  saveCheckpoint(position: StorePosition): void {
    const { store, keys, nodeId } = this.#context
    const put = { type: 'put', key: keys.checkpoint(nodeId), value: encodeRecord(position) } as const
    store.transact({ compare: [], success: [put], failure: [] }).catch(() => undefined)
  }

  /** Asks for this node's replica to be promoted as soon as its lease ends. Resolves with true if that is recorded. Never rejects. */
  async requestFailover(): Promise<boolean> {
    if (this.#disk === undefined) return false
    const request = await askReplicaHost(this.#context, this.#context.nodeId, this.#disk).catch(
      () => undefined,
    )
    return request?.isRecorded === true
  }

  /** Starts failover monitoring; see `Failover`. */
  startFailover(failover: Omit<FailoverContext, keyof ReplicationContext>): void {
    const isActive = (): boolean => !this.isPromotionPaused && failover.isActive()
    this.#failover = new Failover({ ...this.#context, ...failover, isActive })
    this.#failover.start()
    this.#positionQueries = reportPositions(this.#context, failover.held)
  }

  /** Called when this node has claimed all its sessions in the current store epoch: at startup, and after the store was replaced. */
  epochChanged(): void {
    this.#record?.epochChanged()
  }

  stop(): void {
    this.records.close()
    this.#record?.stop()
    this.#failover?.stop()
    this.#positionQueries?.close()
  }
}
