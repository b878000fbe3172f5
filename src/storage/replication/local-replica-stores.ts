import { mkdir, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { isNodeId, type NodeId } from '../../../core/ids.ts'
import type { ReplicaStores } from '../../../core/ports/replication/replica-stores.ts'
import type { Store } from '../../../core/ports/storage/store.ts'
import { hasTornLog } from '../level-log-check.ts'
import { LevelStore, type LevelStoreOptions } from '../level-store.ts'

/** Stores each replica in a subdirectory named after its node. */
export class LocalReplicaStores implements ReplicaStores {
  readonly #dir: string
  readonly #options: Omit<LevelStoreOptions, 'dir'>

  constructor(dir: string, options: Omit<LevelStoreOptions, 'dir'>) {
    this.#dir = dir
    this.#options = options
  }

  async list(): Promise<readonly NodeId[]> {
    await mkdir(this.#dir, { recursive: true })
    return (await readdir(this.#dir)).filter(isNodeId)
  }

  hasTornLog(nodeId: NodeId): Promise<boolean> {
    return hasTornLog(join(this.#dir, nodeId))
  }

  open(nodeId: NodeId): Promise<Store> {
    return LevelStore.open({ ...this.#options, dir: join(this.#dir, nodeId), mayLose: () => true })
  }

  async delete(nodeId: NodeId): Promise<void> {
    await rm(join(this.#dir, nodeId), { recursive: true, force: true })
  }
}
