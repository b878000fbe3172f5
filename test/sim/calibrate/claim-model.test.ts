import assert from 'node:assert/strict'
import { modelClaims } from '../../../sim/calibrate/claim-model.ts'
import { storeCosts, type StoreCosts } from '../../../sim/calibrate/queued-store.ts'
import { shippedConstants, type ConstantName } from '../../../sim/constants/constants.ts'

/** Costs of a store that takes 1 ms for a transaction of one claim and 12.9 ms for one of 120. */
const costs: StoreCosts = { perWrite: 0, perTransaction: 0.9, perClaim: 0.1, extraDelayP99: 0 }

describe('modelClaims, a queueing model of the etcd transactions that claim sessions', () => {
  it('executes single claims sequentially when a log write has no fixed cost', async () => {
    const { perSecond, p50 } = await modelClaims({ how: 'single', load: { inflight: 16 } }, costs)
    assert.ok(Math.abs(perSecond - 1000) < 20, String(perSecond))
    assert.ok(p50 > 14 && p50 < 16.01, String(p50))
  })

  it('shares each slow log write among pending claims, so that throughput rises with the claims in flight', async () => {
    const slow = { ...costs, perWrite: 8 }
    const few = await modelClaims({ how: 'single', load: { inflight: 4 } }, slow)
    const many = await modelClaims({ how: 'single', load: { inflight: 16 } }, slow)
    // All claims in flight complete in two log writes of 8 ms, plus 1 ms per claim: 20 ms for four claims, 32 ms for sixteen.
    assert.ok(Math.abs(few.perSecond - 200) < 10, String(few.perSecond))
    assert.ok(Math.abs(many.perSecond - 500) < 25, String(many.perSecond))
  })

  it('completes a claim at low load in its service time, with an occasional extra delay', async () => {
    const far = { ...costs, perWrite: 5, extraDelayP99: 20 }
    const { perSecond, p50, p99 } = await modelClaims({ how: 'single', load: { perSecond: 100 } }, far)
    assert.ok(Math.abs(perSecond - 100) <= 2, String(perSecond))
    assert.ok(p50 >= 6 && p50 < 7, String(p50))
    assert.ok(p99 > 12 && p99 < 40, String(p99))
  })

  it('exceeds 8,500 claims per second with batching, at costs that allow 1,000 per second without batching', async () => {
    const { perSecond } = await modelClaims({ how: 'batched', load: { inflight: 500 } }, costs)
    assert.ok(perSecond > 8500 && perSecond <= 9450, String(perSecond))
  })
})

describe('storeCosts', () => {
  it('derives costs that reproduce the constants they came from', async () => {
    const values = { ...shippedConstants.values }
    const set = (name: ConstantName, value: number): void => {
      values[name] = { value, origin: 'assumed', how: 'for this test' }
    }
    set('etcd.claimsPerSecondSingle', 400)
    set('etcd.claimsPerSecondBatched', 4000)
    set('etcd.writeMsP50', 8)
    set('etcd.writeMsP99', 8)
    const made = storeCosts({ ...shippedConstants, values })
    const low = await modelClaims({ how: 'single', load: { perSecond: 10 } }, made)
    const single = await modelClaims({ how: 'single', load: { inflight: 64 } }, made)
    const batched = await modelClaims({ how: 'batched', load: { inflight: 1000 } }, made)
    assert.ok(Math.abs(low.p50 - 8) < 0.1, String(low.p50))
    assert.ok(Math.abs(single.perSecond - 400) < 20, String(single.perSecond))
    assert.ok(Math.abs(batched.perSecond - 4000) < 400, String(batched.perSecond))
  })
})
