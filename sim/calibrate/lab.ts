import { canPin } from '../../bench/pinned-process.ts'

/** The calibration environment: core pinning, measurement length and progress reporting. */
export interface Lab {
  /** Cores to pin to: `broker` for the main process under test, `load` for its clients and, usually, its peers. Null disables pinning. */
  readonly cores: { readonly broker: number; readonly load: number } | null
  /** Duration of most measurements at a constant load. */
  readonly windowMs: number
  /** Number of times each quantity is measured; the median is used. */
  readonly repetitions: number
  /** Scale factor for most client, queue and filter counts and for the length of SUBACK measurements, so that tests finish quickly. */
  readonly size: number
  /** Aborting kills the child processes, so a measurement that uses them throws. */
  readonly signal: AbortSignal
  readonly progress: (line: string) => void
}

const WINDOW_MS = 1500

/** Returns a `Lab` with unscaled counts, which pins processes to cores 0 and 1 if this machine allows it. */
export function openLab(told: Pick<Lab, 'repetitions' | 'signal' | 'progress'>): Lab {
  const isPinned = canPin()
  if (!isPinned)
    told.progress('taskset or a second core is missing: processes are not pinned, figures will vary')
  return { ...told, cores: isPinned ? { broker: 0, load: 1 } : null, windowMs: WINDOW_MS, size: 1 }
}

/** Scales a count by the lab's size, to at least 1. */
export function sized({ size }: Lab, count: number): number {
  return Math.max(1, Math.round(count * size))
}

/** Calls `measure` once per repetition, sequentially. */
export async function repeated<T>(
  { repetitions }: Lab,
  measure: (round: number) => Promise<T>,
): Promise<T[]> {
  const results: T[] = []
  for (let round = 0; round < repetitions; round++) results.push(await measure(round))
  return results
}
