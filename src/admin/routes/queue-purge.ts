/** Purges a queue in steps, each short enough for one request between members. A partition that migrates continues on its new owner. */
import { setTimeout as delay } from 'node:timers/promises'
import type { PurgeProgress, PurgeTarget, QueueDeclaration } from '../../../core/ports/queues.ts'
import { partsOf } from '../../../core/queues/queue-partitions.ts'
import type { PurgeView } from '../../schemas/admin/queues.ts'

const RETRY_MS = 250
/** The remaining partitions are given up after this long without progress. */
const IDLE_MS_MAX = 10_000

export async function purgeQueue(
  declaration: () => QueueDeclaration | undefined,
  step: (partitions: PurgeTarget[]) => Promise<readonly PurgeProgress[]>,
): Promise<Omit<PurgeView, 'nodeId'>> {
  const partitionIds = (): string[] => {
    const queue = declaration()
    return queue === undefined ? [] : partsOf(queue).map(({ id }) => id)
  }
  const pending = new Map<string, PurgeTarget>(partitionIds().map(id => [id, { id }]))
  let purged = 0
  let progressAtMs = performance.now()
  while (pending.size > 0 && performance.now() - progressAtMs < IDLE_MS_MAX) {
    const purgedBefore = purged
    for (const { id, below, isDone, purged: count } of await step([...pending.values()])) {
      purged += count
      if (isDone) pending.delete(id)
      else if (pending.has(id)) pending.set(id, { id, below })
    }
    // A resize removes its old partitions once they are empty.
    const ids = partitionIds()
    for (const id of pending.keys()) if (!ids.includes(id)) pending.delete(id)
    if (purged > purgedBefore) progressAtMs = performance.now()
    else if (pending.size > 0) await delay(RETRY_MS)
  }
  return { purged, unreachablePartitions: pending.size || undefined }
}
