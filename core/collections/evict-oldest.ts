/**
 * Evicts the oldest entries down to `count` once the size exceeds it by 1/64. Eviction is batched because V8 scans all
 * recently deleted slots to find the oldest entry, which takes about 20 µs with 65,000 entries.
 */
export function evictOldest<K>(entries: Set<K> | Map<K, unknown>, count: number): void {
  if (entries.size <= count + (count >> 6)) return
  for (const oldest of entries.keys()) {
    if (entries.size <= count) return
    entries.delete(oldest)
  }
}
