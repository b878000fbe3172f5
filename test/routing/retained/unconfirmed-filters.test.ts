import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import { UnconfirmedFilters } from '../../../routing/retained/sharing/unconfirmed-filters.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'

describe('UnconfirmedFilters', () => {
  let clock: VirtualClock
  let filters: UnconfirmedFilters

  beforeEach(() => {
    clock = new VirtualClock()
    filters = new UnconfirmedFilters(clock, 1, 10_000)
  })

  it('matches a filter for ten seconds after each reader’s latest read', async () => {
    filters.add('a/+', 'early')
    filters.add('a/b', 'early')
    await clock.advance(limits.retainedUnconfirmedMs - 1)
    filters.add('a/+', 'late')
    assert.deepEqual([filters.readersOf('a/c'), filters.readersOf('b')], [['early', 'late'], []])
    await clock.advance(1)
    filters.evict()
    assert.deepEqual(filters.readersOf('a/b'), ['late'])
  })

  it('refuses new filters at its memory limit, until old ones have expired', async () => {
    const add = (number: number): boolean => filters.add(`${number}/${'x'.repeat(1000)}`, 'reader')
    for (let number = 0; number < 8; number++) assert(add(number))
    assert.deepEqual([add(8), add(0)], [false, true])
    await clock.advance(limits.retainedUnconfirmedMs)
    filters.evict()
    assert(add(8))
  })
})
