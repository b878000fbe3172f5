import assert from 'node:assert/strict'
import { lingeringBatches, throttledBatches, tickedBatches } from '../../../sim/capacity/batching.ts'

describe('batch rates', () => {
  for (const batches of [tickedBatches, lingeringBatches, throttledBatches]) {
    it(`${batches.name} gives one batch per rare event, and one per interval for frequent events`, () => {
      assert.deepEqual(
        [0, 5, 1e7].map(perSecond => Math.round(batches(perSecond, 2))),
        [0, 5, 500],
      )
      assert.equal(batches(5000, 0), 5000)
    })
  }
})
