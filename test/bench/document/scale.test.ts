import assert from 'node:assert/strict'
import { scaleOf } from '../../../bench/document/page/scale.ts'

describe('scaleOf', () => {
  const ticksOf = (...parameters: Parameters<typeof scaleOf>) =>
    scaleOf(...parameters).ticks.map(({ at, text }) => `${text} at ${at.toFixed(0)}`)

  it('places linear ticks and both ends at round values when hasZero is set', () => {
    assert.deepEqual(ticksOf([1, 97], false, { ticks: 5, hasZero: true }), [
      '0 at 0',
      '20 at 20',
      '40 at 40',
      '60 at 60',
      '80 at 80',
      '100 at 100',
    ])
    assert.deepEqual(ticksOf([0.013, 0.4], false, { ticks: 5, hasZero: true }), [
      '0 at 0',
      '0.1 at 25',
      '0.2 at 50',
      '0.3 at 75',
      '0.4 at 100',
    ])
  })

  it('places one logarithmic tick per decade over four decades', () => {
    assert.deepEqual(ticksOf([1, 1e4], true, { ticks: 5 }), [
      '1 at 0',
      '10 at 25',
      '100 at 50',
      '1k at 75',
      '10k at 100',
    ])
  })
})
