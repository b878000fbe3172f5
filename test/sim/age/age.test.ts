import assert from 'node:assert/strict'
import type { AgeOptions, AgeResult } from '../../../sim/age/age-run.ts'
import { judge, type Series } from '../../../sim/age/verdict.ts'
import { SimulationPool } from '../../../sim/world/simulation-pool.ts'

/**
 * After twelve weeks some caches are still filling, and four censuses cannot tell a small leak from noise. So this test looks for the
 * classes that steadily gain two or more items per week, and half as many as they had after six weeks. The long test applies the whole rule.
 */
function growsWithAge({ unit, values, growth }: Series): boolean {
  const [first = 0, second = 0, third = 0, last = 0] = values
  const steps = [third - second, last - third]
  const isSteady = Math.max(...steps) <= 1.5 * Math.min(...steps)
  return unit === 'count' && growth >= 8 && isSteady && last >= 1.5 * first
}

describe('a cluster after twelve weeks', function () {
  this.timeout(1_500_000)

  it('keeps its invariants and allowances, and only the planted leaks grow with its age', async () => {
    const script = new URL('../support/planted-leaks-thread.ts', import.meta.url)
    const pool = new SimulationPool<AgeOptions, AgeResult>(script, 1)
    const { censuses, violations, events } = await pool
      .run({ seed: 1, weeks: 12, workers: 1 })
      .finally(() => pool.close())
    const { growingClasses, allowed } = judge(censuses)

    assert.deepEqual(violations, [])
    assert.equal(events.drained + events.lost, 12)
    assert.deepEqual(
      allowed.filter(({ isExceeded }) => isExceeded),
      [],
    )
    const leaks = growingClasses.filter(series => series.place === 'etcd' || growsWithAge(series))
    // V8's own storage grows in steps.
    const names = leaks
      .map(({ place, name }) => `${place}: ${name}`)
      .filter(name => !name.endsWith('→ storage'))
    assert.deepEqual(names.sort(), [
      'disk: planted/',
      'etcd: planted/',
      'heap: PlantedLeak.#receipts → Receipt',
      'heap: Roots.timers.captured → Receipt',
    ])
  })
})
