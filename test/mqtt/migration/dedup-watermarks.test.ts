import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import type { MessageId } from '../../../core/publication.ts'
import { DedupWatermarks } from '../../../src/mqtt/migration/dedup-watermarks.ts'

function watermarks(firstIncarnation: number, count: number): MessageId[] {
  return Array.from({ length: count }, (_, i) => ({ incarnation: firstIncarnation + i, number: 7 }))
}

describe('DedupWatermarks (per incarnation, the highest message id that a migrated session has already received)', () => {
  it('holds the highest message id of two incarnations for each of 80 members, as after a rolling restart', () => {
    const floors = new DedupWatermarks(watermarks(1, 80))
    floors.raise(watermarks(1001, 80))
    assert.ok([...watermarks(1, 80), ...watermarks(1001, 80)].every(id => floors.covers(id)))
  })

  it('drops the least recently raised watermark at its limit, not that of a long-running member', () => {
    const longRunning = { incarnation: 1, number: 9 }
    const stored = new DedupWatermarks([...watermarks(2, limits.watermarksMax - 1), longRunning]).list()
    const floors = new DedupWatermarks(stored)
    floors.raise([longRunning, ...watermarks(5000, 1)])
    assert.ok(floors.covers(longRunning))
    assert.equal(floors.upTo(limits.watermarksMax), 0)
    assert.equal(floors.list().length, limits.watermarksMax)
  })
})
