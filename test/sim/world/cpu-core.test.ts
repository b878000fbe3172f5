import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { CoreClock, CpuCore } from '../../../sim/world/cpu-core.ts'

describe('CpuCore', () => {
  it('runs jobs one at a time in FIFO order', async () => {
    const clock = new VirtualClock()
    const core = new CpuCore(clock)
    const done: [string, number][] = []
    core.run(10, () => done.push(['first', clock.now()]))
    core.run(5, () => done.push(['second', clock.now()]))
    await clock.advance(100)
    assert.deepEqual(done, [
      ['first', 10],
      ['second', 15],
    ])
    assert.equal(core.busyMs, 15)
  })

  it('adds a wake-up cost to a job that finds the core idle, and charges no time for observe()', async () => {
    const clock = new VirtualClock()
    const core = new CpuCore(clock, 3)
    const doneAtMs: number[] = []
    core.run(10, () => doneAtMs.push(clock.now()))
    core.run(5, () => doneAtMs.push(clock.now()))
    core.observe(() => doneAtMs.push(clock.now()))
    await clock.advance(100)
    core.observe(() => doneAtMs.push(clock.now()))
    await clock.advance(100)
    assert.deepEqual(doneAtMs, [13, 18, 18, 100])
    assert.equal(core.busyMs, 18)
  })

  it('with turns, holds an event until the next turn, and its output and that of deferred tasks until the turn ends', async () => {
    const clock = new VirtualClock()
    const core = new CpuCore(clock, 0, { lengthMs: 6, offsetMs: 2 })
    const process = new CoreClock(clock, core, error => assert.fail(String(error)))
    const times: Record<string, readonly [handledMs: number, sentMs: number]> = {}
    const note = (name: string) => () => (times[name] = [clock.now(), clock.now() + core.outputDelayMs])
    core.run(1, () => {
      process.defer(note('deferred'))
      process.deliver(note('arrived during the turn'))
      process.schedule(20, note('timer'))
    })
    await clock.advance(100)
    assert.deepEqual(times, { deferred: [3, 8], 'arrived during the turn': [8, 14], timer: [26, 32] })
  })

  it('delays later jobs by the extra time that a job spends', async () => {
    const clock = new VirtualClock()
    const core = new CpuCore(clock)
    let secondAtMs = 0
    core.run(1, () => {
      core.spend(7)
      assert.equal(core.aheadMs, 7)
    })
    core.run(1, () => (secondAtMs = clock.now()))
    await clock.advance(100)
    assert.equal(secondAtMs, 9)
    assert.equal(core.busyMs, 9)
  })

  it('delays later jobs by the time that a promise continuation spends', async () => {
    const clock = new VirtualClock()
    const core = new CpuCore(clock)
    let secondAtMs = 0
    core.run(1, () => queueMicrotask(() => core.spend(7)))
    core.run(1, () => (secondAtMs = clock.now()))
    await clock.advance(100)
    assert.deepEqual([secondAtMs, core.busyMs], [9, 9])
  })

  it('serializes two processes on one core, and advances their clocks while they work', async () => {
    const world = new VirtualClock()
    const core = new CpuCore(world)
    const fail = (error: unknown): void => assert.fail(String(error))
    const [a, b] = [new CoreClock(world, core, fail), new CoreClock(world, core, fail)]
    const seen: number[] = []
    a.schedule(5, () => {
      core.spend(20)
      seen.push(a.now())
    })
    b.schedule(6, () => seen.push(b.now()))
    await world.advance(100)
    assert.deepEqual(seen, [25, 25])
  })
})
