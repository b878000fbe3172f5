/** Twice LevelDB's default. Each flush spans most of the key range, so compaction work is proportional to the number of flushes. */
export const WRITE_BUFFER_BYTES = 8 * 1024 * 1024
const WRITE_BUFFER_BYTES_MAX = 64 * 1024 * 1024
const WRITE_BUFFER_BYTES_PER_RETAINED = 8

/** Returns the write buffer size for a store of up to this many retained messages. During a flush, LevelDB holds two such buffers. */
export function writeBufferBytesFor(retainedMessagesMax: number): number {
  const bytes = retainedMessagesMax * WRITE_BUFFER_BYTES_PER_RETAINED
  return Math.min(Math.max(bytes, WRITE_BUFFER_BYTES), WRITE_BUFFER_BYTES_MAX)
}
