import assert from 'node:assert/strict'
import { HeapGrowth, type Heap } from '../../src/listeners/heap-growth.ts'

const MIB = 2 ** 20

class FakeHeap implements Heap {
  usedMib = 200
  limitMib = 10_000
  freeShare = 0.9
  percent = 0
  shrinks = 0
  nowMs = 0
  readonly growth = new HeapGrowth(this)

  size() {
    return { usedBytes: this.usedMib * MIB, limitBytes: this.limitMib * MIB }
  }

  freeMemoryShare(): number {
    return this.freeShare
  }

  setGrowth(percent: number): void {
    this.percent = percent
  }

  shrink(): void {
    this.shrinks++
  }

  /** Runs for five seconds, of which minor collections take `share`. */
  run(share: number): void {
    for (let i = 0; i < 50; i++) this.growth.onPause((this.nowMs += 100), 100 * share, false)
    this.growth.check(this.nowMs)
  }

  collect(liveMib: number): void {
    this.usedMib = liveMib
    this.growth.onPause(this.nowMs, 10, true)
  }

  idle(ms: number): void {
    this.growth.check((this.nowMs += ms))
  }
}

describe('HeapGrowth', () => {
  let heap: FakeHeap
  beforeEach(() => (heap = new FakeHeap()))

  it('lets a large heap grow by 20 % and a small one by 32 MiB, or double, while collection is cheap', () => {
    const percents = [200, 64, 20].map(liveMib => {
      heap.run(0.005)
      heap.collect(liveMib)
      return heap.percent
    })
    assert.deepEqual(percents, [20, 50, 100])
  })

  it('allows extra growth before the first major collection of a costly period', () => {
    heap.run(0.05)
    assert.deepEqual([heap.percent, heap.growth.extraPercent], [300, 280])
  })

  it('keeps the extra growth within 40 % of the heap limit, as the heap fills', () => {
    heap.limitMib = 1000
    const percents = [200, 250, 400, 900].map(usedMib => {
      heap.usedMib = usedMib
      heap.run(0.05)
      return heap.percent
    })
    assert.deepEqual(percents, [100, 60, 20, 20])
  })

  it('allows no extra growth when the machine or cgroup has no memory to spare', () => {
    heap.run(0.05)
    heap.freeShare = 0.2
    heap.run(0.05)
    assert.deepEqual([heap.percent, heap.growth.extraPercent], [20, 0])
  })

  for (const workers of [2, 12]) {
    it(`gives ${workers} workers that decide at the same time no more than half of the free memory`, () => {
      const [usedMib, freeMib] = [2400, 4800]
      Object.assign(heap, {
        usedMib: usedMib / workers,
        limitMib: 100_000,
        freeShare: freeMib / (usedMib + freeMib),
      })
      heap.run(0.05)
      const growthMib = (workers * heap.usedMib * heap.percent) / 100
      assert.ok(growthMib > 0.45 * freeMib && growthMib <= freeMib / 2, `${growthMib} MiB`)
    })
  }

  it('ends the extra growth on an idle node, and shrinks the heap once', () => {
    heap.run(0.05)
    heap.collect(200)
    heap.usedMib = 600
    heap.idle(5000)
    assert.deepEqual([heap.percent, heap.shrinks], [300, 0])
    heap.idle(5000)
    assert.deepEqual([heap.percent, heap.growth.extraPercent, heap.shrinks], [20, 0, 0])
    heap.idle(50_000)
    assert.equal(heap.shrinks, 1)
    heap.collect(500)
    heap.idle(5000)
    assert.equal(heap.shrinks, 1)
  })

  it('shrinks a heap whose extra growth an ordinary collection has already emptied', () => {
    heap.run(0.05)
    heap.collect(200)
    heap.usedMib = 800
    heap.run(0.05)
    heap.collect(200)
    heap.idle(60_000)
    assert.equal(heap.shrinks, 1)
  })

  it('does not shrink the heap before the normal growth is used up', () => {
    heap.run(0.05)
    heap.collect(200)
    heap.usedMib = 230
    heap.idle(60_000)
    assert.equal(heap.shrinks, 0)
    heap.usedMib = 250
    heap.idle(5000)
    assert.equal(heap.shrinks, 1)
  })
})
