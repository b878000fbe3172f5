import type { Clock } from './ports/clock.ts'

/** Settles like `work`, or resolves to undefined after `timeoutMs`. The work is not cancelled. */
export function within<T>(
  clock: Pick<Clock, 'schedule'>,
  timeoutMs: number,
  work: Promise<T>,
): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const timer = clock.schedule(timeoutMs, () => resolve(undefined))
    void work.then(resolve, reject).then(() => timer.cancel())
  })
}

/** Visits up to `concurrency` items at a time. A failed visit closes the generator, so that no further one starts. */
export async function forEachConcurrently<Item>(
  items: Generator<Item, void>,
  concurrency: number,
  visit: (item: Item) => Promise<void>,
): Promise<void> {
  const visitInTurn = async (): Promise<void> => {
    for (const item of items) await visit(item)
  }
  await Promise.all(Array.from({ length: concurrency }, visitInTurn))
}
