import assert from 'node:assert/strict'
import { evictOldest } from '../../../core/collections/evict-oldest.ts'

describe('evictOldest', () => {
  it('never exceeds the limit, and keeps the newest entries up to 255/256 of it', () => {
    const numbers = new Set<number>()
    for (let number = 0; number < 2000; number++) {
      evictOldest(numbers.add(number), 640)
      assert.ok(numbers.has(Math.max(0, number - 637)) && numbers.size <= 640)
    }
  })
})
