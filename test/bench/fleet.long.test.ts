import assert from 'node:assert/strict'
import { runFleet, type FleetResult } from '../../bench/fleet/fleet-run.ts'

describe('grapevine bench fleet', function () {
  this.timeout(600_000)

  it('loses no message when a node with 2,000 sessions restarts, crashes or is permanently lost', async () => {
    const results: FleetResult[] = []
    const { signal } = new AbortController()
    await runFleet({ sessions: 2000, signal, onProgress() {}, onResult: result => results.push(result) })
    assert.deepEqual(
      results.map(({ event, lost }) => [event, lost]),
      ['fill', 'restart', 'crash', 'death'].map(event => [event, 0]),
    )
    assert.equal(results[1]?.failedOver, false)
  })
})
