import type { TimelineMark, TimelineMemory } from '../../core/ports/storage/timeline-memory.ts'
import type { JournalWriter } from './journal-writer.ts'
import { allocate, BODY_AT, bodyEnd, seal, unseal } from './record-seal.ts'

/** Key of the timeline record. The name comes from earlier releases and is kept for compatibility. */
const KEY = 'retained-alive'
const TIME_BYTES = 8

/**
 * Stores a node's persistent monotonic clock (`Timeline`) in one record: wall-clock time (8), timeline time (8), and optionally
 * `lastDeletionMs` (8) and `clusterMs` (8), all IEEE doubles. NaN fills the place of an absent field that is not the last. The first
 * releases write and read only the first field; their timeline equals the wall clock.
 */
export function storeTimelineMemory(writer: JournalWriter): TimelineMemory {
  return {
    async load(): Promise<TimelineMark | undefined> {
      const value = await writer.reader.get(KEY)
      if (value === undefined) return undefined
      const bytes = unseal(KEY, value, 'time', TIME_BYTES)
      const fields: number[] = []
      for (let at = BODY_AT; at < bodyEnd(bytes); at += TIME_BYTES) fields.push(bytes.readDoubleBE(at))
      const [wallMs = 0, atMs = wallMs, lastDeletionMs = NaN, clusterMs] = fields
      return {
        wallMs,
        atMs,
        ...(!Number.isNaN(lastDeletionMs) && { lastDeletionMs }),
        ...(clusterMs !== undefined && { clusterMs }),
      }
    },

    save({ atMs, wallMs, lastDeletionMs, clusterMs }: TimelineMark): void {
      const fields = [wallMs, atMs, lastDeletionMs, clusterMs]
      while (fields.at(-1) === undefined) fields.pop()
      const bytes = allocate('time', fields.length * TIME_BYTES)
      for (const [index, field] of fields.entries())
        bytes.writeDoubleBE(field ?? NaN, BODY_AT + index * TIME_BYTES)
      writer.put(KEY, seal(KEY, bytes))
    },
  }
}
