/** Estimates the memory that closing a connection would free. It runs only when memory may be short. */
import type { HeldMemory } from '../../../core/ports/memory.ts'
import type { DeliveryQueue } from '../session/delivery-queue.ts'
import type { Session } from '../session/session.ts'

export const NO_MEMORY: HeldMemory = { heapBytes: 0, bufferBytes: 0 }

/** The objects of a queued message: its entry, its publication and the payload's view. */
const MESSAGE_HEAP_BYTES = 400
/** Waiting messages that are examined to estimate the size of all. */
const SAMPLE_SIZE = 64

/** `session` is undefined unless the connection is attached to it. */
export function heldMemoryOf(
  output: HeldMemory,
  inputBytes: number,
  session: Session | undefined,
): HeldMemory {
  const queued = session !== undefined && session.queuedCount > 0 ? memoryOfQueue(session.queue) : NO_MEMORY
  const waitingBytes = session?.client?.waitingQos0?.byteCount ?? 0
  return {
    heapBytes: output.heapBytes + queued.heapBytes,
    bufferBytes: output.bufferBytes + queued.bufferBytes + waitingBytes + inputBytes,
  }
}

function memoryOfQueue(queue: DeliveryQueue): HeldMemory {
  const count = queue.size - queue.storedCount
  const inflight = Array.from(queue.inflightMessages(), ([, message]) => message)
  const sample = [...inflight, ...queue.waitingFrom(0, SAMPLE_SIZE)]
  if (sample.length === 0) return NO_MEMORY
  // A small payload is a view of a larger allocation, all of which it keeps in memory. The first one is left out, or it would be
  // multiplied.
  const buffers = new Set(sample.map(({ publication }) => publication?.payload.buffer))
  const pinnedBytes = buffers
    .values()
    .drop(1)
    .reduce((sum, buffer) => sum + (buffer?.byteLength ?? 0), 0)
  const countedBytes = queue.storedCount === 0 ? queue.byteCount : queue.inflightBytes
  return {
    heapBytes: count * MESSAGE_HEAP_BYTES,
    bufferBytes: Math.max(countedBytes, (pinnedBytes * count) / sample.length),
  }
}
