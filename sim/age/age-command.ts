import { SimulationPool } from '../world/simulation-pool.ts'
import { type AgeOptions, type AgeResult } from './age-run.ts'
import { describeScaling } from './scaling.ts'
import { judge, type Verdict } from './verdict.ts'

/** The JSON output. */
export interface AgeDocument extends AgeOptions, Omit<AgeResult, 'censuses'>, Omit<Verdict, 'isBounded'> {
  readonly schema: 'grapevine-sim-age/1'
  readonly isPassed: boolean
  readonly scaling: readonly string[]
  /** The week of each value in the series. */
  readonly censusWeeks: readonly number[]
}

/** Runs the simulation in its own thread, and judges it. */
export async function age(
  options: AgeOptions,
  onProgress: (share: number) => void,
  signal: AbortSignal,
): Promise<AgeDocument> {
  const script = new URL(import.meta.url.replace('age-command', 'age-thread'))
  const pool = new SimulationPool<AgeOptions, AgeResult>(script, 1, signal)
  const { censuses, ...result } = await pool.run(options, onProgress).finally(() => pool.close())
  const { isBounded, ...verdict } = judge(censuses)
  return {
    schema: 'grapevine-sim-age/1',
    isPassed: isBounded && result.violations.length === 0,
    ...options,
    ...result,
    scaling: describeScaling(options.seed),
    censusWeeks: censuses.map(({ week }) => week),
    ...verdict,
  }
}
