import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { PositionSet } from '../../../core/collections/position-set.ts'

describe('PositionSet', () => {
  it('behaves like a sorted set when whole ranges are added and deleted, also at high positions', async () => {
    const steps = fc.array(fc.tuple(fc.boolean(), fc.nat(200), fc.nat(130), fc.integer({ min: 1, max: 3 })))
    await fc.assert(
      fc.property(steps, fc.constantFrom(0, 2 ** 45 + 7), (steps, base) => {
        const set = new PositionSet()
        const model = new Set<number>()
        for (const [isAdded, start, length, stride] of steps)
          for (let position = base + start; position < base + start + length; position += stride) {
            if (isAdded) assert.equal(set.add(position), model.size < model.add(position).size)
            else assert.equal(set.delete(position), model.delete(position))
          }
        const sorted = [...model].sort((a, b) => a - b)
        assert.deepEqual([[...set], set.size], [sorted, sorted.length])
        for (const bound of [0, Infinity, ...Array.from({ length: 400 }, (_, offset) => base + offset)]) {
          assert.equal(set.has(bound), model.has(bound))
          assert.equal(set.firstFrom(bound), sorted.find(one => one >= bound) ?? Infinity)
          assert.equal(set.lastBelow(bound), sorted.findLast(one => one < bound) ?? -1)
        }
      }),
    )
  })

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
