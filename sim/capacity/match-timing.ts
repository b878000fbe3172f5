import type { Meter } from './build-result.ts'

const RUNS = 5

/** Returns how many topics to probe in an index of `filters` filters: one per filter, but 5,000 to 200,000. */
export function probesOf(filters: number): number {
  return Math.min(200_000, Math.max(5_000, filters))
}

/** Returns the median nanoseconds per `call`, over several passes through `texts`. */
export function nanosecondsPerCall(
  { now }: Pick<Meter, 'now'>,
  texts: readonly string[],
  call: (text: string) => unknown,
): number {
  const runs: number[] = []
  for (let run = 0; run < RUNS; run++) {
    const startMs = now()
    for (const text of texts) call(text)
    runs.push(((now() - startMs) * 1e6) / Math.max(1, texts.length))
  }
  return runs.sort((a, b) => a - b)[RUNS >> 1] ?? 0
}
