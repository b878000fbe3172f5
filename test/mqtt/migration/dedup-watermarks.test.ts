import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import type { MessageId } from '../../../core/publication.ts'
import { DedupWatermarks } from '../../../src/mqtt/migration/dedup-watermarks.ts'

function idsOf(firstIncarnation: number, count: number): MessageId[] {
  return Array.from({ length: count }, (_, i) => ({ incarnation: firstIncarnation + i, number: 7 }))
}

describe('DedupWatermarks (per incarnation, the highest message id that a migrated session has already received)', () => {
  it('holds the highest message id of two incarnations for each of 80 members, as after a rolling restart', () => {
    const watermarks = new DedupWatermarks(idsOf(1, 80))
    watermarks.raise(idsOf(1001, 80))
    assert.ok([...idsOf(1, 80), ...idsOf(1001, 80)].every(id => watermarks.covers(id)))
  })

  it('drops the least recently raised watermark at its limit, not that of a long-running member', () => {
    const longRunning = { incarnation: 1, number: 9 }
    const stored = new DedupWatermarks([...idsOf(2, limits.watermarksMax - 1), longRunning]).list()
    const watermarks = new DedupWatermarks(stored)
    watermarks.raise([longRunning, ...idsOf(5000, 1)])
    assert.ok(watermarks.covers(longRunning))
    assert.equal(watermarks.upTo(limits.watermarksMax), 0)
    assert.equal(watermarks.list().length, limits.watermarksMax)
  })
})
