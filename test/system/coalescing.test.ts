import assert from 'node:assert/strict'
import { reportInput } from '../../src/mqtt/connection/input-pattern.ts'
import { CoalescingClock } from '../../src/system/coalescing-clock.ts'
import { keepingAlive } from '../../src/system/keep-alive.ts'
import { CoalescingPolicy } from '../../core/coalescing-policy.ts'
import type { DeferKind } from '../../core/ports/clock.ts'

const PUBLISH = Uint8Array.of(0x32)
const PUBACK = Uint8Array.of(0x40)

describe('Input coalescing', () => {
  let nowMs: number
  let idleMs: number
  let utilization: number
  let policy: CoalescingPolicy

  beforeEach(() => {
    nowMs = 1000
    idleMs = 0
    utilization = 0.95
    policy = new CoalescingPolicy({ now: () => nowMs, idleMs: () => idleMs })
  })

  function client(packet: Uint8Array, isCaughtUp = true): () => void {
    const session = { isCaughtUp, queueDeliveries: undefined, client: undefined }
    const connection = { session, lastReceivedAtMs: 0, rapidInputs: 0 }
    return () => {
      reportInput(connection, packet, nowMs, policy)
      connection.lastReceivedAtMs = nowMs
    }
  }

  /** For one second, another device publishes in each interval. */
  function runDevices(intervalMs: number, also?: () => void): void {
    for (const endMs = nowMs + 1000; nowMs < endMs; nowMs += intervalMs) {
      client(PUBLISH)()
      also?.()
      idleMs += intervalMs * (1 - utilization)
    }
  }

  it('sleeps for the rest of a short turn under device traffic, and not after a long one', () => {
    runDevices(1)
    assert.equal(policy.sleepMsAfter(0.5), 1)
    assert.equal(policy.sleepMsAfter(2), 0)
  })

  it('sleeps only near saturation, and does not stop merely because that saves CPU time', () => {
    const sleepsMs = [0.3, 0.85, 0.95, 0.85, 0.6].map(share => {
      utilization = share
      runDevices(1)
      return policy.sleepMsAfter(0)
    })
    assert.deepEqual(sleepsMs, [0, 0, 1.5, 1.5, 0])
  })

  it('sleeps with CPU to spare while many writes are delayed', () => {
    utilization = 0.3
    runDevices(1, () => policy.onDelayedWrite())
    assert.equal(policy.sleepMsAfter(0), 2.25)
  })

  describe('in a fleet of devices that are mostly silent', () => {
    const write = (): void => policy.onDelayedWrite()

    beforeEach(() => {
      nowMs = 60_000
      utilization = 0.3
    })

    it('takes long turns only while the fleet is large and its writes are delayed', () => {
      const sleepsMs = (
        [
          [1, write],
          [2, write],
          [1, undefined],
        ] as const
      ).map(([intervalMs, also]) => {
        runDevices(intervalMs, also)
        return policy.sleepMsAfter(0)
      })
      assert.deepEqual(sleepsMs, [6, 2.25, 0])
    })

    /** Returns the durations of turns, in order of appearance, while one client publishes with the given pauses. */
    function turnsBeside(pauseMs: () => number): number[] {
      const publish = client(PUBLISH)
      const turnsMs = new Set<number>()
      let publishedAtMs = 0
      runDevices(1, write)
      runDevices(1, () => {
        write()
        if (nowMs - publishedAtMs >= pauseMs()) {
          publishedAtMs = nowMs
          publish()
        }
        turnsMs.add(policy.turnMs)
      })
      return [...turnsMs]
    }

    it('stops sleeping for a client that waits for each response', () => {
      assert.deepEqual(
        turnsBeside(() => 5 * policy.turnMs),
        [6, 2.25, 0],
      )
    })

    it('only shortens the turns for a client that publishes 40 times per second at its own pace', () => {
      assert.deepEqual(
        turnsBeside(() => 25),
        [6, 2.25],
      )
    })
  })

  it('counts its sleep as idle time', async () => {
    const clock = new CoalescingClock()
    const beforeMs = clock.idleMs()
    clock.coalescing.turnMs = 1
    clock.coalescing.sleepMsAfter = () => 20
    clock.defer(() => undefined)
    await new Promise(resolve => setImmediate(resolve))
    assert.ok(clock.idleMs() - beforeMs >= 19)
  })

  it('lengthens turns only while many writes are delayed', () => {
    runDevices(1, () => policy.onDelayedWrite())
    assert.equal(policy.sleepMsAfter(0), 2.25)
    runDevices(1, () => nowMs % 10 === 0 && policy.onDelayedWrite())
    assert.equal(policy.sleepMsAfter(0), 1.5)
  })

  it('does not sleep under light traffic, or after the traffic has ended', () => {
    runDevices(10)
    assert.equal(policy.sleepMsAfter(0), 0)
    runDevices(1)
    nowMs += 1000
    assert.equal(policy.sleepMsAfter(0), 0)
  })

  it('does not sleep while a client publishes continuously', () => {
    runDevices(1)
    runDevices(2, client(PUBLISH))
    assert.equal(policy.sleepMsAfter(0), 0)
    runDevices(1)
    assert.equal(policy.sleepMsAfter(0), 1.5)
  })

  it('sleeps beside a busy subscriber only while no message waits for it', () => {
    runDevices(1, client(PUBACK))
    assert.equal(policy.sleepMsAfter(0), 1.5)
    runDevices(1, client(PUBACK, false))
    assert.equal(policy.sleepMsAfter(0), 0)
  })

  it('does not sleep right after accepting a connection', () => {
    runDevices(1)
    policy.onAccepted()
    assert.equal(policy.sleepMsAfter(0), 0)
    nowMs += 2
    assert.equal(policy.sleepMsAfter(0), 1.5)
  })

  it('sleeps only after nested deferred tasks and their microtasks have run', async () => {
    const clock = new CoalescingClock()
    const steps: string[] = []
    await new Promise<void>(resolve => {
      clock.coalescing.turnMs = 1
      clock.coalescing.sleepMsAfter = () => {
        steps.push('sleep')
        resolve()
        return 0.1
      }
      clock.defer(() => clock.defer(() => queueMicrotask(() => steps.push('write'))))
      clock.defer(() => steps.push('flush'))
    })
    assert.deepEqual(steps, ['flush', 'write', 'sleep'])
  })

  it('allows early writes only under light load', () => {
    const allowed = [0.1, 0.6, 0.1].map(share => {
      utilization = share
      runDevices(1)
      return policy.allowsEarlyWrite()
    })
    assert.deepEqual(allowed, [true, false, true])
    runDevices(1, () => policy.onDelayedWrite())
    assert.equal(policy.allowsEarlyWrite(), false)
  })

  it('allows a burst only four early writes, until the event loop has waited again', () => {
    utilization = 0.1
    runDevices(1)
    assert.equal(Array.from({ length: 100 }, () => policy.allowsEarlyWrite()).filter(Boolean).length, 4)
    idleMs += 1
    assert.equal(policy.allowsEarlyWrite(), true)
  })

  describe('Output', () => {
    /** Returns the order in which the tasks run. A task is named after its kind. */
    async function orderOf(isEarly: boolean, ...kinds: (DeferKind | undefined)[]): Promise<string[]> {
      const clock = new CoalescingClock()
      clock.coalescing.allowsEarlyWrite = () => isEarly
      const steps: string[] = []
      for (const kind of kinds) clock.defer(() => steps.push(kind ?? 'other'), kind)
      steps.push('input handled')
      await new Promise(resolve => setImmediate(resolve))
      return steps
    }

    it('follows its input without waiting for the end of the turn, if the policy allows that', async () => {
      assert.deepEqual(await orderOf(true, undefined, 'output'), ['input handled', 'output', 'other'])
      assert.deepEqual(await orderOf(false, undefined, 'output'), ['input handled', 'other', 'output'])
    })

    it('waits for a flush that may add to it, whichever is requested first', async () => {
      assert.deepEqual(await orderOf(true, 'output', 'flush'), ['input handled', 'flush', 'output'])
      assert.deepEqual(await orderOf(true, 'flush', 'output'), ['input handled', 'flush', 'output'])
    })
  })

  describe('A flush timer', () => {
    let clock: CoalescingClock
    let turns: number

    function sleepFor(sleepMs: number): void {
      clock.coalescing.turnMs = 1
      clock.coalescing.sleepMsAfter = () => {
        turns++
        return sleepMs
      }
    }

    /** Resolves when a timer has run. Rejects if it ran early, or if a cancelled one ran. */
    async function expectTimer(): Promise<void> {
      const dueMs = clock.now() + 5
      let cancelledRuns = 0
      clock.schedule(1, () => cancelledRuns++, 'flush').cancel()
      await keepingAlive(new Promise<void>(resolve => clock.schedule(5, resolve, 'flush')))
      assert.ok(clock.now() >= dueMs)
      assert.equal(cancelledRuns, 0)
    }

    beforeEach(() => {
      clock = new CoalescingClock()
      turns = 0
    })

    it('runs without any further input', async () => {
      sleepFor(1)
      await expectTimer()
    })

    it('runs without spinning if the clock stops sleeping', async () => {
      sleepFor(0)
      await expectTimer()
      assert.ok(turns <= 1)
    })

    it('runs if coalescing begins after the turn’s flush was requested', async () => {
      clock.defer(() => undefined, 'flush')
      sleepFor(1)
      await expectTimer()
    })

    it('runs during an endless chain of deferred tasks', async () => {
      sleepFor(1)
      let isDone = false
      const step = (): void => {
        if (!isDone) clock.defer(step)
      }
      step()
      await expectTimer().finally(() => (isDone = true))
    })

    it('causes no further turn once it is cancelled', async () => {
      sleepFor(1)
      clock.schedule(5, () => undefined, 'flush').cancel()
      for (let i = 0; i < 3; i++) await new Promise(resolve => setImmediate(resolve))
      assert.equal(turns, 1)
    })
  })
})
