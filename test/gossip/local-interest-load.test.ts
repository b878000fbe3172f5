import assert from 'node:assert/strict'
import { FILTERS_PER_TURN } from '../../gossip/bloom-rebuild.ts'
import { LocalInterest } from '../../gossip/local-interest.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'

function interestOf(filters: Set<string>, clock: VirtualClock): LocalInterest {
  const local = { filters: () => [...filters] }
  const ignore = (): void => undefined
  const interest = new LocalInterest(
    {
      local,
      clock,
      publish: ignore,
      appliedByAll: () => Infinity,
      onNewGeneration: ignore,
      batchIntervalMs: () => 10,
    },
    'test',
  )
  for (const filter of filters) interest.change(filter, true)
  return interest
}

describe('LocalInterest.load', () => {
  it('includes the subscription changes that are reported before and during the load', async () => {
    const clock = new VirtualClock()
    const filters = new Set(Array.from({ length: 3 * FILTERS_PER_TURN }, (_, i) => `devices/${i}`))
    const interest = interestOf(filters, clock)
    const toggle = (filter: string): void => {
      const isAdd = !filters.delete(filter)
      if (isAdd) filters.add(filter)
      interest.change(filter, isAdd)
    }
    for (const n of [1, 2, 2, 3, 3, 3, 4]) toggle(`devices/${n}`)
    const loading = interest.load()
    for (const filter of ['devices/0', 'devices/4', 'new', 'new/#']) toggle(filter)
    await clock.advance(10)
    await loading
    interest.start('a', 1)
    const expected = interestOf(filters, clock)
    expected.start('a', 1)
    assert.equal(interest.summary().exactCount, filters.size - 1)
    assert.deepEqual(interest.summary(), expected.summary())
  })
})
