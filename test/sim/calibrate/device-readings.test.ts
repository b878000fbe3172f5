import assert from 'node:assert/strict'
import { inBothOrders } from '../../../sim/calibrate/device-readings.ts'

describe('inBothOrders', () => {
  it('finds the difference between two variants on a machine that keeps slowing down', async () => {
    let drift = 0
    const costing = (cost: number) => async () => {
      drift += 100
      return { fixedRate: cost + drift, saturated: cost / 2 + drift }
    }
    const { dear, cheap } = await inBothOrders({ dear: costing(60), cheap: costing(20) })
    assert.deepEqual([dear.fixedRate - cheap.fixedRate, dear.saturated - cheap.saturated], [40, 20])
  })
})
