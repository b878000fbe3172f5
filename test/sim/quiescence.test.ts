import assert from 'node:assert/strict'
import { waitForQuiescence } from '../../sim/chaos/quiescence.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { World } from '../../sim/world/world.ts'

const HOUR_MS = 3_600_000

describe('the end of a chaos run', () => {
  function congestedWorld(nodes: readonly object[]): World {
    const clock = new VirtualClock()
    const congestionPeriods = [{ fromMs: 0, toMs: clock.now() + HOUR_MS }]
    return { clock, conditions: { congestionPeriods }, nodes, queues: [] } as unknown as World
  }

  it('waits until a clogged link has drained, however long that takes', async () => {
    assert.deepEqual(await waitForQuiescence(congestedWorld([]), [], []), [])
  })

  it('still reports a node that does not recover afterwards', async () => {
    const world = congestedWorld([{ nodeId: 'a', isReady: false }])
    assert.match((await waitForQuiescence(world, [], [])).join(), /^a is not ready/)
  })
})
