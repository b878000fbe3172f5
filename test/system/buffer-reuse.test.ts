import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import {
  BufferReuse,
  BULK_THRESHOLDS,
  LAUNCHER_THRESHOLDS,
  loadMalloc,
  type MallocThresholds,
} from '../../src/system/buffer-reuse.ts'
import { ReadBuffers } from '../../src/listeners/read-buffers.ts'

describe('BufferReuse', () => {
  /** Enough for one collection. */
  const chunk = new Uint8Array(24 * 1024 * 1024)
  let clock: VirtualClock
  let buffers: ReadBuffers
  let calls: (MallocThresholds | 'trim')[]

  beforeEach(() => {
    clock = new VirtualClock()
    calls = []
    const reuse = new BufferReuse(clock, () => ({
      configure: thresholds => calls.push(thresholds),
      trim: () => calls.push('trim'),
    }))
    buffers = new ReadBuffers({ isHeapMarked: false, empty: () => undefined }, reuse)
  })

  async function readEvery(intervalMs: number, count: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      buffers.read(chunk, false)
      await clock.advance(intervalMs)
    }
  }

  it('keeps freed memory during each period of bulk traffic, and returns it afterwards', async () => {
    for (let period = 0; period < 2; period++) {
      await readEvery(1000, 30)
      assert.deepEqual(calls.splice(0), [BULK_THRESHOLDS])
      await clock.advance(10_000)
      assert.deepEqual(calls.splice(0), [LAUNCHER_THRESHOLDS, 'trim'])
    }
  })

  it('does not count light traffic as bulk traffic', async () => {
    await readEvery(3000, 10)
    assert.deepEqual(calls, [])
    await readEvery(1000, 2)
    await readEvery(3000, 10)
    assert.deepEqual(calls, [BULK_THRESHOLDS, LAUNCHER_THRESHOLDS, 'trim'])
  })

  it('leaves alone the thresholds of an operator or an embedding program', () => {
    assert.equal(loadMalloc({}), undefined)
    assert.equal(loadMalloc({ MALLOC_MMAP_THRESHOLD_: '524288', MALLOC_TRIM_THRESHOLD_: '0' }), undefined)
  })

  it("knows the launcher's thresholds", () => {
    const { mmapBytes, trimBytes } = LAUNCHER_THRESHOLDS
    const launcher = readFileSync(new URL('../../bin/grapevine.js', import.meta.url), 'utf8')
    assert.match(
      launcher,
      new RegExp(`MMAP_THRESHOLD_: '${mmapBytes}', MALLOC_TRIM_THRESHOLD_: '${trimBytes}'`),
    )
  })
})
