import type { NodeId } from '../../core/ids.ts'
import type { CoordinationWatch } from '../../core/ports/coordination-store.ts'
import { type ReplicaRecord, decodeReplicaRecord } from '../records/replica-record.ts'
import type { ClusterEpoch } from '../store/cluster-epoch.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { isNameOf } from './node-name.ts'

interface ReplicaRecordWatcherContext extends Pick<CoordinationContext, 'store' | 'keys' | 'nodeId'> {
  readonly epoch: Pick<ClusterEpoch, 'current' | 'saveDiskMark'>
  /** Id of this node's data directory. */
  readonly disk: string | undefined
}

/** A pending failover postpones delayed wills and the expiry of persistent sessions by up to this time, or `leaseTtlMs` if longer. */
export const FAILOVER_GRACE_MS = 60_000

/** Read-only view of all nodes' replica records. Also persists the epoch and generation that last listed this disk. */
export class ReplicaRecordWatcher {
  readonly #context: ReplicaRecordWatcherContext
  #records = new Map<NodeId, ReplicaRecord | undefined>()
  #watch: CoordinationWatch | undefined

  constructor(context: ReplicaRecordWatcherContext) {
    this.#context = context
  }

  /** Resolves once the records are loaded. */
  start(): Promise<void> {
    const { store, keys } = this.#context
    const nameOf = (key: string): NodeId => key.slice(keys.replicaRecords.length)
    return new Promise(resolve => {
      this.#watch = store.watch(keys.replicaRecords, {
        onReset: entries => {
          this.#records = new Map(entries.map(entry => [nameOf(entry.key), decodeReplicaRecord(entry)]))
          this.#noteOwn()
          resolve()
        },
        onEvents: events => {
          for (const event of events) {
            if (event.type === 'put')
              this.#records.set(nameOf(event.entry.key), decodeReplicaRecord(event.entry))
            else this.#records.delete(nameOf(event.key))
          }
          this.#noteOwn()
        },
      })
    })
  }

  /** Returns the hosts of that node's replicas that are eligible for failover. */
  inSyncHostsOf(nodeId: NodeId): readonly NodeId[] {
    const record = this.#records.get(nodeId)
    return record?.epoch === this.#context.epoch.current ? record.replicas.map(replica => replica.nodeId) : []
  }

  /** Returns the host on which that node's replica was promoted, if any, then `inSyncHostsOf`. The failover may already be complete. */
  replicaHostsOf(nodeId: NodeId): readonly NodeId[] {
    const promotedOn = this.#records.get(nodeId)?.promotedReplica
    return [...(promotedOn === undefined ? [] : [promotedOn]), ...this.inSyncHostsOf(nodeId)]
  }

  /** Returns this node's earlier ids whose records still list this disk, as they do in a store restored from before their failover. */
  formerIds(): NodeId[] {
    const { nodeId, disk } = this.#context
    const configuredId = nodeId.replace(/\.\d+$/, '')
    return [...this.#records]
      .filter(([id]) => id !== nodeId && isNameOf(configuredId, id))
      .filter(([, record]) => disk !== undefined && record?.disks.includes(disk) === true)
      .map(([id]) => id)
  }

  /** True from the promotion of that node's replica until a node joins under the same id. */
  isPromoted(nodeId: NodeId): boolean {
    return this.#records.get(nodeId)?.promotedReplica !== undefined
  }

  wasFailedOver(nodeId: NodeId): boolean {
    return (this.#records.get(nodeId)?.generation ?? 1) > 1
  }

  #noteOwn(): void {
    const { nodeId, epoch, disk } = this.#context
    const own = this.#records.get(nodeId)
    if (disk !== undefined && own?.disks.includes(disk) === true) epoch.saveDiskMark(own)
  }

  close(): void {
    this.#watch?.close()
  }
}
