import { EmbeddedCoordinationStore } from '../../../coordination/embedded/embedded-coordination-store.ts'
import type { CoordinationStore } from '../../../core/ports/coordination-store.ts'
import { LevelStore, type SyncOptions } from '../../storage/level-store.ts'
import { SystemClock } from '../../system/system-clock.ts'
import { SystemRandom } from '../../system/system-random.ts'

/** A coordination store together with the resources behind it. */
export interface SharedCoordination {
  readonly coordinationStore: CoordinationStore
  /** Closes the store and its files. Call it after the last node has stopped. */
  close(): Promise<void>
}

/**
 * Opens an embedded coordination store in `dir`. Rejects with DATA_DIR_LOCKED, DATA_DIR_UNWRITABLE or STORE_CORRUPT.
 */
export async function openSharedCoordination(
  dir: string,
  { sync, syncIntervalMs }: SyncOptions = { sync: 'always', syncIntervalMs: 0 },
): Promise<SharedCoordination> {
  const clock = new SystemClock()
  const store = await LevelStore.open({ dir, sync, syncIntervalMs, clock, mayLose: () => false })
  try {
    const coordinationStore = await EmbeddedCoordinationStore.open({
      store,
      clock,
      random: new SystemRandom(),
    })
    const close = async (): Promise<void> => {
      await coordinationStore.close()
      await store.close()
    }
    return { coordinationStore, close }
  } catch (error) {
    await store.close()
    throw error
  }
}
