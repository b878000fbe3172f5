import assert from 'node:assert/strict'
import { SystemClock } from '../../src/system/system-clock.ts'

describe('SystemClock', () => {
  it('runs a flush that another flush requests in the same turn, and any other task in the next', async () => {
    const clock = new SystemClock()
    const steps: string[] = []
    await new Promise<void>(resolve => {
      clock.defer(() => {
        clock.defer(() => steps.push('task'))
        clock.defer(() => steps.push('nested flush'), 'flush')
        clock.defer(resolve)
      }, 'flush')
      setImmediate(() => steps.push('end of turn'))
      clock.defer(() => steps.push('second flush'), 'flush')
    })
    assert.deepEqual(steps, ['second flush', 'nested flush', 'end of turn', 'task'])
  })

  it('spreads a long chain of flushes over several turns', async () => {
    const clock = new SystemClock()
    let flushes = 0
    let inFirstTurn = 0
    await new Promise<void>(resolve => {
      const flush = (): void => (++flushes < 100 ? clock.defer(flush, 'flush') : resolve())
      clock.defer(flush, 'flush')
      setImmediate(() => (inFirstTurn = flushes))
    })
    assert.deepEqual([inFirstTurn, flushes], [3, 100])
  })

  it('never runs a task passed to schedule() before it is due according to now()', async () => {
    const clock = new SystemClock()
    const early = await Promise.all(
      Array.from({ length: 200 }, (_, i) => {
        const delayMs = 1 + i * 0.37
        const dueMs = clock.now() + delayMs
        return new Promise<boolean>(resolve => {
          clock.schedule(delayMs, () => resolve(clock.now() < dueMs))
          // Keeps the process alive until the task has run, which the clock's own timers do not.
          setTimeout(() => {}, delayMs + 1000)
        })
      }),
    )
    assert.equal(early.filter(isEarly => isEarly).length, 0)
  })

  it('repeats a task on its shared timer at most once per interval on average, and stops a cancelled task', async () => {
    const clock = new SystemClock()
    const keepAlive = setInterval(() => {}, 1000)
    const startMs = clock.now()
    let fastRuns = 0
    const fast = clock.repeat(50, () => {
      if (++fastRuns === 2) fast.cancel()
    })
    const slowRunsMs: number[] = []
    await new Promise<void>(resolve => {
      const slow = clock.repeat(125, () => {
        if (slowRunsMs.push(clock.now() - startMs) < 4) return
        slow.cancel()
        resolve()
      })
    })
    clearInterval(keepAlive)
    assert.equal(fastRuns, 2)
    for (const [index, atMs] of slowRunsMs.entries()) assert.ok(atMs >= 125 * (index + 1) - 1, `${atMs} ms`)
  })
})
