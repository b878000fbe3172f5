import { evictOldest } from '../../../core/collections/evict-oldest.ts'
import { limits } from '../../../core/limits.ts'
import type { MessageRef } from '../../../core/ports/queues.ts'

/**
 * Acknowledgements from local consumers that the partition's owner has not confirmed. They are repeated to the current
 * owner.
 */
export class PendingAcks {
  /** The unconfirmed acknowledgements, by partition name and then by partition id and position. */
  readonly #byQueue = new Map<string, Map<string, MessageRef & { readonly atMs: number }>>()

  add(queue: string, { queueId, position }: MessageRef, atMs: number): void {
    const pending = this.#byQueue.get(queue) ?? new Map<string, MessageRef & { readonly atMs: number }>()
    this.#byQueue.set(queue, pending.set(keyOf(queueId, position), { queueId, position, atMs }))
    evictOldest(pending, limits.queueIdsMax)
  }

  confirmed(queue: string, queueId: string, positions: readonly number[]): void {
    const pending = this.#byQueue.get(queue)
    for (const position of positions) pending?.delete(keyOf(queueId, position))
    if (pending?.size === 0) this.#byQueue.delete(queue)
  }

  forget(queue: string): void {
    this.#byQueue.delete(queue)
  }

  /** Returns the partitions whose first pending acknowledgement was last added at `atMs` or earlier. */
  queuesSince(atMs: number): readonly string[] {
    return [...this.#byQueue].flatMap(([queue, pending]) => {
      const [first] = pending.values()
      return first !== undefined && first.atMs <= atMs ? [queue] : []
    })
  }

  /** Returns the pending positions by partition id. */
  of(queue: string): ReadonlyMap<string, readonly number[]> {
    const pending = [...(this.#byQueue.get(queue)?.values() ?? [])]
    const byId = Map.groupBy(pending, ({ queueId }) => queueId)
    return new Map([...byId].map(([id, names]) => [id, names.map(({ position }) => position)]))
  }
}

function keyOf(queueId: string, position: number): string {
  return `${position}/${queueId}`
}
