/**
 * An implementation under a contract test, with control over time and teardown. `advance` moves the virtual clock,
 * or sleeps if the implementation runs in real time.
 */
export interface Harness<T> {
  readonly subject: T
  advance(ms: number): Promise<void>
  close(): Promise<void>
}

/** Advances time in steps until `condition` holds. Throws an error naming `what` after `withinMs`. */
export async function until(
  harness: Pick<Harness<unknown>, 'advance'>,
  what: string,
  condition: () => boolean,
  withinMs = 5000,
  stepMs = 10,
): Promise<void> {
  for (let waitedMs = 0; !condition(); waitedMs += stepMs) {
    if (waitedMs >= withinMs) throw new Error(`not within ${withinMs} ms: ${what}`)
    await harness.advance(stepMs)
  }
}
