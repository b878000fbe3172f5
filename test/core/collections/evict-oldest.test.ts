import assert from 'node:assert/strict'
import { evictOldest } from '../../../core/collections/evict-oldest.ts'

describe('evictOldest', () => {
  it('keeps the newest entries, and lets the size exceed the limit by at most 1/64 of it', () => {
    const numbers = new Set<number>()
    for (let number = 0; number < 2000; number++) {
      evictOldest(numbers.add(number), 640)
      assert.ok(numbers.has(Math.max(0, number - 639)) && numbers.size <= 650)
    }
  })
})
