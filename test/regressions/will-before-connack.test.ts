import assert from 'node:assert/strict'
import { ClusterWorld } from '../node/support/cluster-world.ts'

describe('A node that crashes after storing a resuming CONNECT, but before its CONNACK', () => {
  for (const [recovery, shouldRestart, will] of [
    ['restarts and publishes the new will', true, 'will:device:3'],
    ['is failed over to a replica that publishes the previous will', false, 'will:device:2'],
  ] as const)
    it(recovery, async () => {
      const world = await ClusterWorld.start(2)
      await world.subscribe('observer', 'node-1', 'w/#')
      const first = await world.connect('device', 'node-0', { willDelaySeconds: 5 })
      first.dropConnection(false)
      await world.clock.advance(1000)

      // CONNACK waits for the replica.
      for (const host of ['node-1', 'node-2']) world.conditions.block('node-0', host)
      const second = await world.connect('device', 'node-0', { willDelaySeconds: 5 })
      second.disableReconnect()
      assert.equal(second.isConnected, false)
      world.node('node-0').shouldRestart = shouldRestart
      world.node('node-0').crash('test')
      for (const host of ['node-1', 'node-2']) world.conditions.unblock('node-0', host)
      await world.clock.advance(40_000)

      assert.deepEqual(world.receivedBy('observer'), [will])
    })
})
