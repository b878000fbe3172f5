import assert from 'node:assert/strict'
import { setTimeout } from 'node:timers/promises'
import { LoopDelay } from '../../src/observability/loop-delay.ts'

describe('LoopDelay', () => {
  it('reports a stall once, less at most the sampling interval', async () => {
    const delay = new LoopDelay()
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 400)
    await setTimeout(1)
    delay.close()
    assert.ok(delay.take(100) >= 140)
    assert.equal(delay.take(100), 0)
  })
})
