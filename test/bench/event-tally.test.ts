import assert from 'node:assert/strict'
import { EventTally } from '../../bench/live-fleet/event-tally.ts'

describe('the tally of a live fleet’s event', () => {
  it('adds up the outages of a device, and counts it once however often it is disconnected again', () => {
    const tally = new EventTally()
    for (const atMs of [0, 100, 200]) {
      tally.noteDisconnect(1, atMs)
      tally.noteOnline(1, atMs + 10)
    }
    tally.noteDisconnect(2, 0)
    tally.noteOnline(2, 5)
    assert.deepEqual(tally.outagesMs(1000), [30, 5])
    assert.partialDeepStrictEqual(tally.counts, { disconnects: 4, disconnectedTwice: 1, returned: 2 })
  })

  it('continues an outage across a connection that ends before the device is online', () => {
    const tally = new EventTally()
    tally.noteDisconnect(1, 10)
    tally.noteDisconnect(1, 50)
    assert.deepEqual(tally.outagesMs(100), [90])
    assert.partialDeepStrictEqual(tally.counts, { disconnectedTwice: 1, returned: 0 })
  })
})
