import assert from 'node:assert/strict'
import { median, medians, slope, typicalRow } from '../../../bench/report/statistics.ts'

describe('bench statistics', () => {
  it('returns the median of odd and even counts, and NaN for none', () => {
    assert.equal(median([9, 1, 5]), 5)
    assert.equal(median([4, 1, 3, 2]), 2.5)
    assert(Number.isNaN(median([])))
  })

  it('fits a slope to all points, not only to the first and last', () => {
    assert.equal(slope([100, 110, 120, 100].map((y, x) => [x, y])), 1)
  })

  it('computes the median of each metric over the runs that have it', () => {
    assert.deepEqual(medians([{ a: 1, b: 7 }, { a: 3 }, { a: 2 }]), { a: 2, b: 7 })
  })

  it('picks the run nearest to the median', () => {
    const rows = [10, 50, 30].map(value => ({ metrics: { p99Ms: value } }))
    assert.equal(typicalRow(rows, 'p99Ms')?.metrics.p99Ms, 30)
  })
})
