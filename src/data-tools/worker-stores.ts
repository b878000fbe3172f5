import { join } from 'node:path'
import type { NodeConfig } from '../config/schema.ts'
import type { NodeId } from '../../core/ids.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Store } from '../../core/ports/storage/store.ts'
import { LevelStore } from '../storage/level-store.ts'
import { workerConfig } from '../config/worker-plan.ts'

/** The open, and so locked, local store of one worker. A node without workers has only worker 0. */
export interface WorkerStore {
  readonly dir: string
  /** The node id in the data directory's marker file. */
  readonly nodeId: NodeId
  /** The member id under which an import registers the worker's data and sessions. */
  readonly member: NodeId
  readonly store: Store
}

/** Rejects with DATA_DIR_LOCKED if the worker is running, and with DATA_DIR_UNWRITABLE or STORE_CORRUPT. */
export async function openWorkerStore(config: NodeConfig, index: number, clock: Clock): Promise<WorkerStore> {
  const { id, dataDir } = workerConfig(config, index, '').node
  const store = await LevelStore.open({
    dir: join(dataDir, 'store'),
    sync: 'always',
    syncIntervalMs: 0,
    clock,
  })
  return { dir: dataDir, nodeId: id, member: id, store }
}
