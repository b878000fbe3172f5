import type { TimelineMark, TimelineMemory } from '../../core/ports/storage/timeline-memory.ts'
import type { JournalWriter } from './journal-writer.ts'
import { allocate, BODY_AT, bodyEnd, seal, unseal } from './record-seal.ts'

/** Key of the timeline record. The name comes from earlier releases and is kept for compatibility. */
const KEY = 'retained-alive'
const TIME_BYTES = 8

/**
 * Stores a node's persistent monotonic clock (`Timeline`) in one record: wall-clock time (8), timeline time (8) and optionally
 * `lastDeletionMs` (8), all IEEE doubles. Older releases write and read only the first field; their timeline equals the wall clock.
 */
export class StoreTimelineMemory implements TimelineMemory {
  readonly #writer: JournalWriter

  constructor(writer: JournalWriter) {
    this.#writer = writer
  }

  async load(): Promise<TimelineMark | undefined> {
    const value = await this.#writer.reader.get(KEY)
    if (value === undefined) return undefined
    const bytes = unseal(KEY, value, 'time', TIME_BYTES)
    const wallMs = bytes.readDoubleBE(BODY_AT)
    const lineFrom = BODY_AT + TIME_BYTES
    const deletionFrom = lineFrom + TIME_BYTES
    return {
      wallMs,
      atMs: bodyEnd(bytes) > lineFrom ? bytes.readDoubleBE(lineFrom) : wallMs,
      ...(bodyEnd(bytes) > deletionFrom && { lastDeletionMs: bytes.readDoubleBE(deletionFrom) }),
    }
  }

  save({ atMs, wallMs, lastDeletionMs }: TimelineMark): void {
    const bytes = allocate('time', (lastDeletionMs === undefined ? 2 : 3) * TIME_BYTES)
    bytes.writeDoubleBE(wallMs, BODY_AT)
    bytes.writeDoubleBE(atMs, BODY_AT + TIME_BYTES)
    if (lastDeletionMs !== undefined) bytes.writeDoubleBE(lastDeletionMs, BODY_AT + 2 * TIME_BYTES)
    this.#writer.put(KEY, seal(KEY, bytes))
  }
}
