import assert from 'node:assert/strict'
import { lineThrough } from '../../../sim/calibrate/regression.ts'
import { percentile } from '../../../bench/report/statistics.ts'

describe('lineThrough', () => {
  it('returns the slope and intercept of collinear points', () => {
    const { slope, intercept } = lineThrough([
      [0, 5],
      [50, 105],
      [100, 205],
    ])
    assert.equal(slope, 2)
    assert.equal(intercept, 5)
  })

  it('fits a least-squares line to points that are not collinear', () => {
    const { slope, intercept } = lineThrough([
      [0, 0],
      [1, 2],
      [2, 1],
    ])
    assert.equal(slope, 0.5)
    assert.equal(intercept, 0.5)
  })

  it('returns a NaN slope for a single point', () => {
    assert.ok(Number.isNaN(lineThrough([[1, 1]]).slope))
  })
})

describe('percentile', () => {
  it('returns the percentile of unsorted values, and NaN for none', () => {
    const values = Array.from({ length: 100 }, (_, i) => 100 - i)
    assert.equal(percentile(values, 50), 51)
    assert.equal(percentile(values, 99), 100)
    assert.ok(Number.isNaN(percentile([], 50)))
  })
})
