import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { ShortMap } from '../../../core/collections/short-map.ts'

describe('ShortMap', () => {
  it('behaves like a Map, including iteration order, at any size', async () => {
    const key = fc.integer({ min: 0, max: 25 }).map(number => `key ${number}`)
    const step = fc.record({ key, what: fc.constantFrom('set', 'set', 'set', 'delete') })
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 80 }), steps => {
        const map = new ShortMap<number>()
        const model = new Map<string, number>()
        for (const [index, { key, what }] of steps.entries()) {
          if (what === 'set') {
            map.set(key, index)
            model.set(key, index)
          } else {
            assert.equal(map.delete(key), model.delete(key))
          }
          assert.equal(map.get(key), model.get(key))
          assert.equal(map.has(key), model.has(key))
          assert.equal(map.size, model.size)
          assert.deepEqual([...map], [...model])
        }
        map.clear()
        assert.deepEqual([...map], [])
      }),
    )
  })
})
