import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { nursery, allowHeapTuning } from '../../src/listeners/nursery.ts'
import { ReadBuffers } from '../../src/listeners/read-buffers.ts'

describe('ReadBuffers', () => {
  const chunk = new Uint8Array(64 * 1024)

  function readMib(buffers: ReadBuffers, count: number): void {
    for (let i = 0; i < count * 16; i++) buffers.read(chunk, false)
  }

  it('triggers a minor garbage collection after every 24 MiB read', () => {
    let emptied = 0
    const buffers = new ReadBuffers({ isHeapMarked: false, empty: () => emptied++ })
    readMib(buffers, 23)
    assert.equal(emptied, 0)
    readMib(buffers, 1)
    assert.equal(emptied, 1)
    readMib(buffers, 24)
    assert.equal(emptied, 2)
  })

  it('postpones the minor garbage collection during incremental marking, until 240 MiB have been read', () => {
    let emptied = 0
    const process = { isHeapMarked: true, empty: () => emptied++ }
    const buffers = new ReadBuffers(process)
    readMib(buffers, 239)
    assert.equal(emptied, 0)
    readMib(buffers, 1)
    assert.equal(emptied, 1)
    readMib(buffers, 100)
    process.isHeapMarked = false
    readMib(buffers, 1)
    assert.equal(emptied, 2)
  })

  it('frees unreferenced off-heap buffers when it runs real minor collections', async () => {
    allowHeapTuning()
    const before = process.memoryUsage().arrayBuffers
    // `isHeapMarked` is forced to false: incremental marking started by earlier tests would postpone the collection.
    const buffers = new ReadBuffers({ isHeapMarked: false, empty: () => nursery().empty() })
    for (let i = 0; i < 1024; i++) {
      buffers.read(Buffer.allocUnsafeSlow(64 * 1024), false)
      // Yield to the event loop, as socket reads do.
      if (i % 64 === 0) await new Promise(resolve => setImmediate(resolve))
    }
    const isFreed = (): boolean => process.memoryUsage().arrayBuffers - before < 48 * 1024 * 1024
    // V8 releases the memory in a background thread.
    for (let tries = 0; tries < 100 && !isFreed(); tries++) await sleep(10)
    assert.ok(isFreed())
  })

  it('frees a large unreferenced chunk immediately, unless it is a slice of a larger buffer', () => {
    const buffers = new ReadBuffers()
    const chunk = Buffer.allocUnsafeSlow(64 * 1024)
    buffers.read(chunk, true)
    assert.equal(chunk.length, 0)
    const whole = Buffer.alloc(64 * 1024, 1)
    buffers.read(whole.subarray(0, 32 * 1024), true)
    assert.equal(whole[0], 1)
  })
})
