/**
 * Once the size exceeds `countMax`, evicts the oldest entries down to 255/256 of it. Eviction is batched because V8 scans all recently
 * deleted slots to find the oldest entry, which takes about 20 µs with 65,000 entries. The slack is below the limit, because V8 doubles
 * the table of a collection that stays above a power of two.
 */
export function evictOldest<K>(entries: Set<K> | Map<K, unknown>, countMax: number): void {
  if (entries.size <= countMax) return
  const keptCount = countMax - (countMax >> 8)
  for (const oldest of entries.keys()) {
    if (entries.size <= keptCount) return
    entries.delete(oldest)
  }
}
