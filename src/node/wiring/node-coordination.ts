/**
 * Opens a node's embedded coordination store. It lives in the node's local store until several workers first share it;
 * from then on it has its own subdirectory of the data directory.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { EmbeddedCoordinationStore } from '../../../coordination/embedded/embedded-coordination-store.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { Random } from '../../../core/ports/random.ts'
import type { Store, StoreOperation } from '../../../core/ports/storage/store.ts'
import { rowsUnder } from '../../../core/key-ranges.ts'
import { LevelStore, type SyncOptions } from '../../storage/level-store.ts'
import { openSharedCoordination, type SharedCoordination } from './shared-coordination.ts'

const PREFIX = 'coordination/'
/** This key is in the embedded store's first write and is copied last, so its presence marks a complete store. */
const LAST_KEY = `${PREFIX}revision`
const BATCH_MAX = 10_000

/** Opens the embedded coordination store of a node without workers. `store` is the node's local store. */
export async function openNodeCoordination(
  dataDir: string,
  store: Store,
  ports: { readonly clock: Clock; readonly random: Random },
  storage?: SyncOptions,
): Promise<SharedCoordination> {
  const dir = join(dataDir, 'coordination')
  if (existsSync(dir)) {
    await moveRecords(store, dir, ports.clock)
    return await openSharedCoordination(dir, storage)
  }
  const coordinationStore = await EmbeddedCoordinationStore.open({ store, ...ports })
  return { coordinationStore, close: () => coordinationStore.close() }
}

/** Opens the embedded coordination store of a node with workers. No worker may be running. */
export async function openWorkersCoordination(
  dataDir: string,
  clock: Clock,
  storage?: SyncOptions,
): Promise<SharedCoordination> {
  const dir = join(dataDir, 'coordination')
  const own = join(dataDir, 'store')
  if (existsSync(own)) {
    const store = await openLevel(own, clock)
    await moveRecords(store, dir, clock).finally(() => store.close())
  }
  return await openSharedCoordination(dir, storage)
}

/** Moves the coordination records from `from` to `dir`. Safe to interrupt and repeat. */
async function moveRecords(from: Store, dir: string, clock: Clock): Promise<void> {
  const last = await from.get(LAST_KEY)
  if (last === undefined) return
  const to = await openLevel(dir, clock)
  try {
    if ((await to.get(LAST_KEY)) === undefined) {
      await forBatches(from, ({ key, value }) => ({ type: 'put', key, value }), to)
      to.append([{ type: 'put', key: LAST_KEY, value: last }])
      await to.flush()
    }
  } finally {
    await to.close()
  }
  // `LAST_KEY` is deleted first, so that an interrupted cleanup leaves no store that looks complete.
  from.append([{ type: 'del', key: LAST_KEY }])
  await forBatches(from, ({ key }) => ({ type: 'del', key }), from)
  await from.flush()
}

async function forBatches(
  from: Store,
  operationOf: (entry: { readonly key: string; readonly value: Uint8Array }) => StoreOperation,
  to: Store,
): Promise<void> {
  let batch: StoreOperation[] = []
  for await (const [key, value] of rowsUnder(from, PREFIX)) {
    if (key === LAST_KEY) continue
    batch.push(operationOf({ key, value }))
    if (batch.length < BATCH_MAX) continue
    to.append(batch)
    await to.flush()
    batch = []
  }
  if (batch.length > 0) to.append(batch)
}

function openLevel(dir: string, clock: Clock): Promise<LevelStore> {
  return LevelStore.open({ dir, sync: 'always', syncIntervalMs: 0, clock, mayLose: () => false })
}
