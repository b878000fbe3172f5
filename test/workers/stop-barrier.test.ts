import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { StopBarrier } from '../../src/workers/stop-barrier.ts'

class Worker {
  state = 'running'
  release(): void {
    this.state = 'released'
  }
  kill(): void {
    this.state = 'killed'
  }
}

/** Two stopping workers, of which `fast` has finished its drain. */
function stoppingWorkers() {
  const clock = new VirtualClock()
  const barrier = new StopBarrier(clock)
  const [fast, slow] = [new Worker(), new Worker()]
  barrier.report(slow, false)
  barrier.report(fast, true)
  clock.repeat(1000, () => barrier.report(fast, true))
  return { clock, barrier, fast, slow }
}

describe('StopBarrier', () => {
  it('holds a worker until the others have finished their drains', async () => {
    const { clock, barrier, fast, slow } = stoppingWorkers()
    clock.repeat(1000, () => barrier.report(slow, false))
    await clock.advance(300_000)
    assert.deepEqual([fast.state, slow.state], ['running', 'running'])
    barrier.report(slow, true)
    assert.deepEqual([fast.state, slow.state], ['released', 'released'])
  })

  it('does not wait for a worker that has exited', () => {
    const { barrier, fast, slow } = stoppingWorkers()
    barrier.noteExit(slow)
    assert.equal(fast.state, 'released')
  })

  it('stops waiting for a hung worker, and later kills it', async () => {
    const { clock, fast, slow } = stoppingWorkers()
    await clock.advance(6000)
    assert.deepEqual([fast.state, slow.state], ['released', 'running'])
    await clock.advance(34_000)
    assert.deepEqual([fast.state, slow.state], ['released', 'killed'])
  })
})
