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

/** Wraps `task` so that each call starts only after the previous one has settled. */
export function oneAtATime<Args extends unknown[], Result>(
  task: (...args: Args) => Promise<Result>,
): (...args: Args) => Promise<Result> {
  let last: Promise<unknown> = Promise.resolve()
  return (...args) => {
    const run = last.then(() => task(...args))
    last = run.catch(() => undefined)
    return run
  }
}
