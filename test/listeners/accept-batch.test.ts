import assert from 'node:assert/strict'
import { acceptBatch } from '../../src/listeners/accept-batch.ts'

describe('acceptBatch', () => {
  /** Runs one event loop turn per entry of `accepts`; true accepts a connection. Returns how many are being read after each turn. */
  function startedAfter(turnMs: number, accepts: readonly boolean[]): number[] {
    const deferred: (() => void)[] = []
    let [nowMs, started] = [0, 0]
    const addToBatch = acceptBatch({ now: () => nowMs, defer: task => deferred.push(task) })
    return accepts.map(isAccepting => {
      if (isAccepting) addToBatch({ startReading: () => started++ })
      nowMs += turnMs
      for (const task of deferred.splice(0)) task()
      return started
    })
  }

  it('starts reading from accepted connections in the first event loop turn that accepts no new one', () => {
    assert.deepEqual(startedAfter(0.1, [true, true, true, false, true, false, false]), [0, 0, 0, 3, 3, 4, 4])
  })

  it('starts reading from accepted connections after four milliseconds even if more keep arriving', () => {
    assert.deepEqual(startedAfter(2, [true, true, true, true]), [0, 2, 2, 4])
  })

  it('starts reading at the end of the same event loop turn if that turn took longer than four milliseconds', () => {
    assert.deepEqual(startedAfter(10, [true, true]), [1, 2])
  })
})
