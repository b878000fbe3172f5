import assert from 'node:assert/strict'
import { estimateMedian, intervalRank, SAMPLES_MIN } from '../../../sim/convergence/median-interval.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'

describe('the confidence interval of a median', () => {
  it('has the ranks and confidence levels of the sign test', () => {
    const levels = [1, 3, 5, 6, 9, 20, 100]
      .map(intervalRank)
      .map(({ rank, confidence }) => `${rank} ${confidence.toFixed(3)}`)
    assert.deepEqual(levels, ['1 0.000', '1 0.750', '1 0.938', '1 0.969', '2 0.961', '6 0.959', '40 0.965'])
    assert.equal(SAMPLES_MIN, 6)
  })

  it('covers the median of a heavy-tailed distribution as often as it states', () => {
    const random = SeededRandom.for(1, 'test')
    // The reciprocal of a uniform variable has the median 2 and no mean.
    const estimates = Array.from({ length: 4000 }, () =>
      estimateMedian(Array.from({ length: 12 }, () => 1 / random.fraction())),
    )
    const coverage = estimates.filter(({ low, high }) => low <= 2 && high >= 2).length / estimates.length
    assert.ok(Math.abs(coverage - intervalRank(12).confidence) < 0.01, String(coverage))
  })

  it('ranks infinite values last instead of dropping them', () => {
    assert.deepEqual(estimateMedian([Infinity, 3, Infinity, 1, 2]), { median: 3, low: 1, high: Infinity })
  })
})
