/** Loads a failed node's sessions while its lease runs out. Until the promotion, nothing is written to the replica or to etcd. */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { NodeConfig } from '../../../config/schema.ts'
import type { NodeId } from '../../../../core/ids.ts'
import type { Clock } from '../../../../core/ports/clock.ts'
import type { ReplicaStores } from '../../../../core/ports/replication/replica-stores.ts'
import type { HostedReplica } from '../../../../core/ports/replication/store-replication.ts'
import type { Store } from '../../../../core/ports/storage/store.ts'
import type { ReclaimOptions } from '../../../storage/compaction/space-reclaimer.ts'
import { LocalReplicaArchive } from '../../../storage/replication/local-replica-archive.ts'
import { localReplicaStores } from '../../../storage/replication/local-replica-stores.ts'
import { openPreloadStore } from '../../../storage/replication/open-preload.ts'
import type { Closers } from '../closers.ts'

const REPLICAS_DIR = 'copies'
/** Holds a directory per preloading process. Its name is not a valid node id, so it is never taken for a replica. */
const CLONES_DIR = join(REPLICAS_DIR, '.preload')

export interface PromotionStore {
  readonly disk: Store
  /** Set while preloading. Resolves when the replica is promoted and `disk` has switched to it; rejects if the loaded data is stale. */
  readonly whenPromoted?: (() => Promise<void>) | undefined
}

/** Only a long-running host passes `reclaim`: a promoted replica is deleted as a whole once it has drained. */
export function openReplicaStores(
  { node, storage }: NodeConfig,
  clock: Clock,
  reclaim?: ReclaimOptions,
): Required<ReplicaStores> {
  return localReplicaStores(join(node.dataDir, REPLICAS_DIR), { ...storage, clock, reclaim })
}

export function openReplicaArchive({ node: { dataDir } }: NodeConfig): LocalReplicaArchive {
  return new LocalReplicaArchive(join(dataDir, REPLICAS_DIR), join(dataDir, 'set-aside'))
}

/** Deletes the clone that a process left behind, or without `pid` all clones. Never rejects. */
export function deleteClones({ node }: NodeConfig, pid?: number): Promise<void> {
  return rm(join(node.dataDir, CLONES_DIR, String(pid ?? '')), { recursive: true, force: true }).catch(
    () => undefined,
  )
}

export class ReplicaPreload {
  /** True once the failover continues with the preloaded sessions. */
  isUsed = false
  readonly #pid: number
  readonly #promoted: Promise<HostedReplica>

  /** `promoted` resolves when the host has promoted a replica, possibly another one, and closed its store. */
  constructor(promoted: Promise<HostedReplica>, pid: number) {
    this.#pid = pid
    this.#promoted = promoted
  }

  async open(config: NodeConfig, nodeId: NodeId, clock: Clock, closers: Closers): Promise<PromotionStore> {
    const { dataDir } = config.node
    const cloneDir = join(dataDir, CLONES_DIR, String(this.#pid))
    // An earlier attempt may have left hard links, through which the new clone could overwrite a replica's files.
    await rm(cloneDir, { recursive: true, force: true })
    const disk = await openPreloadStore(join(dataDir, REPLICAS_DIR, nodeId), cloneDir, clock)
    let isClosed = false
    let opening: Promise<Store> | undefined
    // The replica opens while the sessions may still be loading.
    const opened = this.#promoted.then(replica => {
      if (isClosed || replica.nodeId !== nodeId) throw new Error('another replica was promoted')
      return (opening = openReplicaStores(config, clock).open(nodeId))
    })
    opened.catch(() => undefined)
    closers.add(() => {
      isClosed = true
      return opening?.then(
        replica => replica.close(),
        () => undefined,
      )
    })
    const whenPromoted = async (): Promise<void> => {
      await disk.switchTo(await opened)
      this.isUsed = true
    }
    return { disk, whenPromoted }
  }
}
