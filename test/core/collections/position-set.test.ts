import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { PositionSet } from '../../../core/collections/position-set.ts'

describe('PositionSet', () => {
  it('behaves like a sorted set for any sequence of adds and deletes', async () => {
    const steps = fc.array(fc.tuple(fc.boolean(), fc.nat(24)), { maxLength: 80 })
    await fc.assert(
      fc.property(steps, steps => {
        const set = new PositionSet()
        const model = new Set<number>()
        for (const [isAdded, position] of steps) {
          const had = model.has(position)
          if (isAdded) model.add(position)
          else model.delete(position)
          assert.equal(isAdded ? set.add(position) : set.delete(position), isAdded !== had)
          const sorted = [...model].sort((a, b) => a - b)
          assert.deepEqual([...set], sorted)
          assert.deepEqual([set.size, set.first], [sorted.length, sorted[0] ?? Infinity])
          for (let end = 0; end < 26; end++) {
            assert.equal(set.has(end), model.has(end))
            assert.equal(set.lastBelow(end), sorted.findLast(one => one < end) ?? -1)
          }
        }
      }),
    )
  })
})
