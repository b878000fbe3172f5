import type { ChaosOptions, ChaosResult } from './chaos-run.ts'

/** Limits the number of reruns, so that shrinking takes minutes rather than hours. */
const RUNS_MAX = 60

/**
 * Reduces the faults to a subset that still fails one of the same checkers, by removing halves and then ever smaller
 * parts, in at most `RUNS_MAX` reruns. Returns the remaining faults' indices in the seed's schedule.
 */
export async function shrink(
  options: ChaosOptions,
  failed: ChaosResult,
  run: (options: ChaosOptions) => Promise<ChaosResult>,
): Promise<readonly number[]> {
  const wanted = new Set(failed.violations.map(({ checker }) => checker))
  let kept = options.keptFaults ?? failed.faults.map((_, index) => index)
  let runs = 0
  const stillFails = async (indices: readonly number[]): Promise<boolean> => {
    runs++
    const { violations } = await run({ ...options, keptFaults: indices })
    return violations.some(({ checker }) => wanted.has(checker))
  }
  for (
    let size = Math.ceil(kept.length / 2);
    size >= 1 && kept.length > 0;
    size = size === 1 ? 0 : Math.ceil(size / 2)
  ) {
    for (let start = 0; start < kept.length && runs < RUNS_MAX;) {
      const fewer = [...kept.slice(0, start), ...kept.slice(start + size)]
      if (await stillFails(fewer)) kept = fewer
      else start += size
    }
  }
  return kept
}
