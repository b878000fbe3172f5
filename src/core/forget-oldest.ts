/**
 * Keeps the newest `count` entries, and a 64th more at most. Many go at a time: to find the oldest, V8 passes all that were deleted lately,
 * which takes some 20 µs among 65,000.
 */
export function forgetOldest<K>(entries: Set<K> | Map<K, unknown>, count: number): void {
  if (entries.size <= count + (count >> 6)) return
  for (const oldest of entries.keys()) {
    if (entries.size <= count) return
    entries.delete(oldest)
  }
}
