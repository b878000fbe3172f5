import { SimulationPool } from '../world/simulation-pool.ts'
import { memberCount, type PointCosts, type PointResult, type PointSettings } from './point.ts'

export interface PointRequest {
  readonly settings: PointSettings
  readonly costs: PointCosts
}

export interface SweepOptions {
  readonly costs: PointCosts
  /** Maximum number of parallel runs, each in its own thread. */
  readonly threads: number
  /** Free memory, which can lower the number of threads. */
  readonly availableBytes?: number
  /** Receives the completed fraction of the whole sweep, from 0 to 1. */
  readonly onProgress: (share: number) => void
  /** If set, it receives the error of a run that throws, and the sweep continues. */
  readonly onFailure?: (settings: PointSettings, error: unknown) => void
  /** Aborts the sweep and abandons unfinished runs. */
  readonly signal: AbortSignal
}

const script = new URL(
  import.meta.url.endsWith('.ts') ? './point-thread.ts' : './point-thread.js',
  import.meta.url,
)

/** Approximate resident memory of a run: its thread, and the connection state of each ordered pair of nodes. */
const THREAD_BYTES = 300e6
const PAIR_BYTES = 40e3

/** Returns how many of the largest run fit in memory at once, and at least 1. */
export function runsThatFit(
  points: readonly Pick<PointSettings, 'nodes' | 'nodeWorkers'>[],
  availableBytes: number,
): number {
  const members = Math.max(...points.map(memberCount))
  return Math.max(1, Math.floor(availableBytes / (THREAD_BYTES + PAIR_BYTES * members ** 2)))
}

/**
 * Returns the results in the order of `points`, with undefined for aborted and failed runs. Without `onFailure`, rejects if a run throws.
 */
export async function sweep(
  points: readonly PointSettings[],
  { costs, threads, availableBytes = Infinity, onProgress, onFailure, signal }: SweepOptions,
): Promise<(PointResult | undefined)[]> {
  if (signal.aborted) return points.map(() => undefined)
  const pool = new SimulationPool<PointRequest, PointResult>(
    script,
    Math.min(threads, runsThatFit(points, availableBytes)),
    signal,
  )
  const shares = new Array<number>(points.length).fill(0)
  const runs = points.map(async (settings, index) => {
    try {
      return await pool.run({ settings, costs }, share => {
        shares[index] = share
        onProgress(shares.reduce((sum, each) => sum + each, 0) / points.length)
      })
    } catch (error) {
      if (signal.aborted) return undefined
      if (onFailure === undefined) throw error
      onFailure(settings, error)
      return undefined
    }
  })
  try {
    return await Promise.all(runs)
  } finally {
    await pool.close()
    await Promise.allSettled(runs)
  }
}
