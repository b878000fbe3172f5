/** Derives the retained limits that the configuration leaves out from the machine (PROTOCOL 10.6). */
import { statfs } from 'node:fs/promises'
import type { RetainedMaxima } from '../../../core/retained/limit-usage.ts'
import { thisMachine } from '../../config/worker-count.ts'

/** A limit is at least this, unless the machine cannot hold it. */
const FLOOR: RetainedMaxima = { messagesMax: 1_000_000, bytesMax: 2 ** 30 }
/** The index of a message with a typical topic, with the headroom that its tables need to grow. */
const INDEX_BYTES = 256
/** The parts of a worker's memory and disk that retained messages normally get, and that they may get to reach `FLOOR`. */
const MEMORY_SHARE = { normal: 1 / 4, highest: 2 / 3 }
const DISK_SHARE = { normal: 1 / 8, highest: 3 / 4 }
const MESSAGES_MAX = 100_000_000

/** `diskBytes` is the size of the file system, not its free space, so that the limits do not change with each restart. */
export function retainedDefaultsFor(memoryBytes: number, diskBytes: number, workers: number): RetainedMaxima {
  const messages = limitOf(memoryBytes / workers / INDEX_BYTES, MEMORY_SHARE, FLOOR.messagesMax)
  return {
    messagesMax: Math.min(messages, MESSAGES_MAX),
    bytesMax: diskBytes > 0 ? limitOf(diskBytes / workers, DISK_SHARE, FLOOR.bytesMax) : FLOOR.bytesMax,
  }
}

export async function retainedDefaults(dataDir: string, workers: number): Promise<RetainedMaxima> {
  const diskBytes = await statfs(dataDir).then(
    ({ blocks, bsize }) => blocks * bsize,
    () => 0,
  )
  return retainedDefaultsFor(thisMachine().memoryBytes, diskBytes, workers)
}

function limitOf(capacity: number, share: typeof MEMORY_SHARE, floor: number): number {
  return Math.floor(Math.max(share.normal * capacity, Math.min(floor, share.highest * capacity)))
}
