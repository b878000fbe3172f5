import assert from 'node:assert/strict'
import { AcceptBatch } from '../../src/listeners/accept-batch.ts'

describe('AcceptBatch', () => {
  /** Runs one event loop turn of `turnMs` per entry, accepting a connection where it is true. Returns how many are read after each. */
  function startedAfter(turnMs: number, accepts: readonly boolean[]): number[] {
    const deferred: (() => void)[] = []
    let [nowMs, started] = [0, 0]
    const batch = new AcceptBatch({ now: () => nowMs, defer: task => deferred.push(task) })
    return accepts.map(isAccepting => {
      if (isAccepting) batch.add({ startReading: () => started++ })
      nowMs += turnMs
      for (const task of deferred.splice(0)) task()
      return started
    })
  }

  it('starts the accepted connections in the first turn that brings no new one', () => {
    assert.deepEqual(startedAfter(0.1, [true, true, true, false, true, false, false]), [0, 0, 0, 3, 3, 4, 4])
  })

  it('starts them after four milliseconds although connections keep arriving', () => {
    assert.deepEqual(startedAfter(2, [true, true, true, true]), [0, 2, 2, 4])
  })

  it('adds no turn of delay on a busy event loop', () => {
    assert.deepEqual(startedAfter(10, [true, true]), [1, 2])
  })
})
