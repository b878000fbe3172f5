import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import { LoadShedder } from '../../src/node/load-shedder.ts'

describe('Load shedding', () => {
  let shedder: LoadShedder
  let admission: { isOverloaded: boolean; delayedCount: number; noteStall(): void }
  let stalls: number
  let intervalMs: () => number
  /** Runs the shedder's next `count` samples of the event loop delay, each `delayMs` late. */
  let sample: (count: number, delayMs: number) => Promise<void>

  beforeEach(() => {
    let nowMs = 0
    let next = { intervalMs: 0, task: (): void => undefined }
    const repeat = (intervalMs: number, task: () => void) => {
      next = { intervalMs, task }
      return { cancel: () => undefined }
    }
    stalls = 0
    admission = { isOverloaded: false, delayedCount: 0, noteStall: () => stalls++ }
    intervalMs = () => next.intervalMs
    shedder = new LoadShedder({ now: () => nowMs, repeat }, admission)
    sample = async (count, delayMs) => {
      for (let i = 0; i < count; i++) {
        nowMs += next.intervalMs + delayMs
        next.task()
        await setImmediate()
      }
    }
  })

  const metrics = (): unknown[] => shedder.metrics.map(({ read }) => read())

  it('slows background work during an overload without stopping it, and restores full speed afterwards', async () => {
    await sample(1, 200)
    let steps = 0
    const working = (async () => {
      for (; steps < 100; steps++) await shedder.backgroundTurn()
    })()
    await sample(20, 200)
    assert.equal(steps, 10)
    await sample(1, 0)
    await working
  })

  it('slows background work while there is urgent work', async () => {
    await sample(1, 0)
    shedder.noteUrgentWork()
    let steps = 0
    const working = (async () => {
      for (; steps < 100; steps++) await shedder.backgroundTurn()
    })()
    for (let i = 0; i < 20; i++) {
      await sample(1, 0)
      shedder.noteUrgentWork()
    }
    assert.equal(steps, 2)
    await sample(9, 0)
    assert.ok(steps <= 3)
    await sample(1, 0)
    await working
  })

  it('tells admission control about a long stall, and reports its overload', async () => {
    await sample(3, 200)
    await sample(1, 5000)
    assert.equal(stalls, 1)
    await sample(1, 0)
    assert.deepEqual(metrics(), [0, 0])
    Object.assign(admission, { isOverloaded: true, delayedCount: 7 })
    assert.deepEqual(metrics(), [2, 7])
  })

  it('samples less often while the node is quiet, and still detects an overload', async () => {
    await sample(25, 0)
    assert.equal(intervalMs(), 250)
    await sample(5, 200)
    assert.deepEqual([intervalMs(), metrics()], [50, [1, 0]])
    await sample(25, 0)
    await shedder.backgroundTurn()
    assert.equal(intervalMs(), 50)
  })
})
