import assert from 'node:assert/strict'
import { AppliedReports } from '../../gossip/applied-reports.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'

describe('AppliedReports, which batches the acknowledgements of applied subscription changes', () => {
  let clock: VirtualClock
  let told: string[]

  beforeEach(() => {
    clock = new VirtualClock()
    told = []
  })

  it('defers a report to the end of the event loop turn if the delay is 0', async () => {
    const reports = new AppliedReports(clock, () => 0)
    reports.soon(() => told.push('a'))
    assert.deepEqual(told, [])
    await clock.advance(0)
    assert.deepEqual(told, ['a'])
  })

  it('sends all pending reports together when the delay ends or sendNow is called', async () => {
    const reports = new AppliedReports(clock, () => 30)
    reports.soon(() => told.push('a'))
    await clock.advance(20)
    reports.soon(() => told.push('b'))
    assert.deepEqual(told, [])
    await clock.advance(10)
    assert.deepEqual(told, ['a', 'b'])
    reports.soon(() => told.push('c'))
    reports.sendNow()
    assert.deepEqual(told, ['a', 'b', 'c'])
    await clock.advance(100)
    assert.equal(told.length, 3)
  })
})
