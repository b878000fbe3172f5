import { existsSync } from 'node:fs'
import { mkdir, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isNodeId, type NodeId } from '../../../core/ids.ts'
import type { ReplicaStores } from '../../../core/ports/replication/replica-stores.ts'
import type { Store } from '../../../core/ports/storage/store.ts'
import { hasTornLog } from '../level-log-check.ts'
import { LevelStore, type LevelStoreOptions } from '../level-store.ts'

/** An empty file in a replica's directory; see `ReplicaStores.hasTornLog`. */
const TORN_FILE = 'torn-log'

/** Stores each replica in a subdirectory named after its node. */
export function localReplicaStores(
  dir: string,
  options: Omit<LevelStoreOptions, 'dir'>,
): Required<ReplicaStores> {
  return {
    async list(): Promise<readonly NodeId[]> {
      await mkdir(dir, { recursive: true, mode: 0o700 })
      return (await readdir(dir)).filter(isNodeId)
    },

    async hasTornLog(nodeId: NodeId): Promise<boolean> {
      const marker = join(dir, nodeId, TORN_FILE)
      if (!(await hasTornLog(join(dir, nodeId)))) return existsSync(marker)
      // If no file can be created here, the store cannot be opened either, and its log stays torn.
      await writeFile(marker, '', { flush: true }).catch(() => undefined)
      return true
    },

    clearTornLog(nodeId: NodeId): Promise<void> {
      return rm(join(dir, nodeId, TORN_FILE), { force: true })
    },

    open(nodeId: NodeId): Promise<Store> {
      return LevelStore.open({ ...options, dir: join(dir, nodeId), mayLose: () => true })
    },

    async delete(nodeId: NodeId): Promise<void> {
      await rm(join(dir, nodeId), { recursive: true, force: true })
    },
  }
}
