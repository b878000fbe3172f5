const SCANNING_METHODS = ['concat', 'filter', 'find', 'findIndex', 'indexOf', 'map', 'slice', 'some'] as const

/** Returns the total length of the arrays that the synchronous `work` has searched or copied with a built-in method. */
export function countScannedElements(work: () => void): number {
  const methods = Array.prototype as unknown as Record<string, (...parameters: unknown[]) => unknown>
  const originals = new Map(SCANNING_METHODS.map(name => [name, methods[name]!]))
  let count = 0
  for (const [name, original] of originals)
    methods[name] = function (this: unknown[], ...parameters) {
      count += this.length
      return original.apply(this, parameters)
    }
  try {
    work()
  } finally {
    for (const [name, original] of originals) methods[name] = original
  }
  return count
}
