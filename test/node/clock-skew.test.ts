import assert from 'node:assert/strict'
import { ClusterWorld } from './support/cluster-world.ts'
import {
  assertOrdered,
  assertStatus,
  CLEAN,
  clockWarnings,
  FIVE_MINUTES_MS,
  retainedValues,
  setClock,
  startSkewed,
} from './support/skewed-cluster.ts'

describe('Clock skew:', () => {
  for (const [aheadMs, kind, words] of [
    [FIVE_MINUTES_MS, 'clock-ahead', 'ahead of'],
    [-FIVE_MINUTES_MS, 'clock-behind', 'behind'],
  ] as const)
    it(`a clock that is five minutes ${words} the others decides no order, and raises a warning until it is corrected`, async () => {
      const world = await startSkewed(aheadMs)
      await world.subscribe('watcher', 'node-2', 'status')
      await assertOrdered(world, 'node-0', 'node-1')
      for (const nodeId of ['node-1', 'node-0', 'node-1']) {
        const device = await world.connect('device', nodeId, CLEAN)
        await assertStatus(world, 'online')
        device.disableReconnect()
        device.dropConnection(false)
        await assertStatus(world, 'offline')
      }
      const deletion = { topic: 'status', payload: new Uint8Array(), qos: 1, retain: true } as const
      void world.node('node-0').broker?.messages.publish(deletion, true)
      assert.deepEqual(await retainedValues(world, 'status'), [undefined])
      assert.ok(world.node('node-0').isReady)
      assert.deepEqual(clockWarnings(world), [
        `${kind} node-0: the clock of this machine is 5m 0s ${words} the other machines, so the node uses their time; synchronize the clock (NTP)`,
      ])

      setClock(world, 'node-0', 0)
      await assertOrdered(world, 'node-0', 'node-1')
      assert.deepEqual(clockWarnings(world), [])
    })

  it('is logged only if it lasts, because a stall between two clock readings looks the same', async () => {
    const world = await ClusterWorld.start(1)
    for (const [durationMs, lineCount] of [
      [1000, 0],
      [3000, 1],
    ] as const) {
      await world.clock.advance(3000)
      setClock(world, 'node-0', -2000)
      await world.clock.advance(durationMs)
      setClock(world, 'node-0', 0)
      assert.equal(world.trace.lines.filter(line => line.includes('clock.skewed')).length, lineCount)
    }
  })
})
