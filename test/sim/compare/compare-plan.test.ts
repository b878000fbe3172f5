import assert from 'node:assert/strict'
import { sizedPlan } from '../../../sim/capacity/sized-plan.ts'
import { comparePlan } from '../../../sim/compare/compare-plan.ts'
import { shippedConstants } from '../../../sim/constants/constants.ts'

describe('the plan of sim compare', () => {
  it('has the machines that sim capacity recommends', () => {
    const given = new Map([['clients', '1000000']])
    const { asked, limits } = comparePlan(given, shippedConstants)
    const recommended = sizedPlan(given, shippedConstants)
    assert.deepEqual([asked, limits], [recommended.asked, recommended.limits])
    assert.ok(asked.workers > 1 && limits.coresPerNode > 1)
  })

  it('keeps the machines that the user gives', () => {
    const given = new Map(Object.entries({ nodes: '20', workers: '1', 'memory-per-node-gb': '16' }))
    const { asked, limits } = comparePlan(given, shippedConstants)
    assert.deepEqual([asked.nodes, asked.workers, limits.memoryPerNodeGb], [20, 1, 16])
  })
})
