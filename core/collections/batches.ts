/** Splits `items` into consecutive batches within both limits. An item larger than `bytesMax` gets a batch of its own. */
export function* batches<Item>(
  items: Iterable<Item>,
  countMax: number,
  bytesMax: number,
  bytesOf: (item: Item) => number = jsonBytes,
): Generator<Item[], void> {
  let batch: Item[] = []
  let bytes = 0
  for (const item of items) {
    const size = bytesOf(item)
    if (batch.length === countMax || (batch.length > 0 && bytes + size > bytesMax)) {
      yield batch
      batch = []
      bytes = 0
    }
    batch.push(item)
    bytes += size
  }
  if (batch.length > 0) yield batch
}

export function jsonBytes(value: unknown): number {
  return Buffer.byteLength(JSON.stringify(value))
}
