import assert from 'node:assert/strict'
import type { FencingResult, Outage } from './support/fencing-scenario.ts'
import { simulate } from './support/test-simulations.ts'

function stopAndGoOn(isFenced: boolean, outage: Outage): Promise<FencingResult> {
  return simulate<FencingResult>({ kind: 'stop-and-go-on', isFenced, outage })
}

describe('A node paused for longer than its lease', () => {
  it('does not acknowledge, on resuming, a message from a client that another node has taken over', async () => {
    assert.deepEqual(await stopAndGoOn(true, 'stopped'), { found: [], acknowledged: 0, isBack: true })
  })

  it('is caught by the checkers when fencing is disabled', async () => {
    const { found } = await stopAndGoOn(false, 'stopped')
    assert.deepEqual(
      found.map(({ invariant }) => invariant),
      [6, 15],
    )
    assert.match(found[0]?.detail ?? '', /node-0 sent puback .* after node-1 had accepted/)
    assert.match(found[1]?.detail ?? '', /node-0\/\d+ sent puback to c .* its lease ended/)
  })
})

describe('A node partitioned from the coordination store and its peers for longer than its lease', () => {
  it('does not acknowledge a message from a client that another node has taken over, and later recovers without a restart', async () => {
    assert.deepEqual(await stopAndGoOn(true, 'cut off'), { found: [], acknowledged: 0, isBack: true })
  })

  it('is caught by the checkers when fencing is disabled and two nodes serve one client', async () => {
    const { found } = await stopAndGoOn(false, 'cut off')
    assert.deepEqual(
      found.map(({ invariant }) => invariant),
      [6, 15],
    )
    assert.match(found[0]?.detail ?? '', /node-0 sent puback .* after node-1 had accepted/)
    assert.match(found[1]?.detail ?? '', /node-0\/\d+ sent puback to c .* no peer lease from node-1/)
  })
})
