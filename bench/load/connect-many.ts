import { LoadConnection, type LoadConnectionOptions } from './load-connection.ts'

/** Concurrent handshakes while a run is set up. */
const CONCURRENT = 64

/** Runs `task` for 0 … count−1 with limited concurrency, and returns the results in order. */
export async function forEachConcurrently<T>(
  count: number,
  task: (index: number) => Promise<T>,
  concurrent = CONCURRENT,
): Promise<T[]> {
  const results = new Array<T>(count)
  let next = 0
  const worker = async () => {
    while (next < count) {
      const index = next++
      results[index] = await task(index)
    }
  }
  await Promise.all(Array.from({ length: Math.min(concurrent, count) }, worker))
  return results
}

/** Opens `count` connections with limited concurrency, and calls `subscribe`, if given, for each. */
export async function connectMany(
  count: number,
  options: (index: number) => LoadConnectionOptions,
  subscribe?: (connection: LoadConnection, index: number) => Promise<void>,
): Promise<LoadConnection[]> {
  return forEachConcurrently(count, async index => {
    const connection = await LoadConnection.open(options(index))
    await subscribe?.(connection, index)
    return connection
  })
}
