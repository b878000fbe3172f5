import { rm } from 'node:fs/promises'
import type { Clock } from '../../../core/ports/clock.ts'
import { cloneLevel } from '../level-clone.ts'
import { LevelStore } from '../level-store.ts'
import { PreloadStore } from './preload-store.ts'

/** Rejects if the replica cannot be cloned or its position is unknown, and may then leave `cloneDir` behind. */
export async function openPreloadStore(
  replicaDir: string,
  cloneDir: string,
  clock: Clock,
): Promise<PreloadStore> {
  await cloneLevel(replicaDir, cloneDir)
  const clone = await LevelStore.open({ dir: cloneDir, sync: 'never', syncIntervalMs: Infinity, clock })
  return PreloadStore.over(clone, () => rm(cloneDir, { recursive: true, force: true }))
}
