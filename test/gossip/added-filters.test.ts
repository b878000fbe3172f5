import assert from 'node:assert/strict'
import { summaryGroup } from '../../core/filter-shape.ts'
import { TopicHasher } from '../../core/interest-hash.ts'
import { AddedFilters } from '../../gossip/added-filters.ts'
import { ExactChanges } from '../../gossip/wire/delta-codec.ts'

describe('AddedFilters', () => {
  let added: AddedFilters

  function add(hashes: readonly number[]): void {
    const changes = new ExactChanges()
    for (const hash of hashes) changes.added(hash, 0)
    changes.removed(99, 0, 0)
    added.addHashed(changes.bytes(0, changes.count))
  }

  beforeEach(() => {
    added = new AddedFilters(new TopicHasher('test'))
  })

  it('keeps the additions that a postponed confirmation does not cover', () => {
    add([1, 2])
    const { count } = added
    add([3])
    assert.deepEqual(added.hashes, [1, 2, 3])
    added.confirmed(count)
    added.confirmed(count)
    assert.deepEqual([added.isListed, added.hashes], [true, [3]])
  })

  for (const [cause, change] of Object.entries({
    'a new pattern': () => added.changePattern('', 1),
    'too many filters': () => add(Array.from({ length: 10_001 }, (_, hash) => hash)),
  }))
    it(`is not listed after ${cause}, until that is confirmed`, () => {
      add([1])
      const before = added.count
      change()
      const after = added.count
      add([2])
      added.confirmed(before)
      assert(!added.isListed)
      added.confirmed(after)
      assert.deepEqual([added.isListed, added.hashes], [true, [2]])
    })

  it('has a shape while any of its summaries is announced', () => {
    for (const difference of [1, 1, -1]) added.changePattern(summaryGroup('LL#'), difference)
    assert.deepEqual([...added.shapes], ['LL#'])
    added.changePattern(summaryGroup('LL#'), -1)
    assert.deepEqual([...added.shapes], [])
  })
})
