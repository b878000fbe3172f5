import assert from 'node:assert/strict'
import { payloadOf } from '../../sim/clients/history.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil } from './support.ts'

describe('Forwards that are resent because their receiver crashed before accepting them', () => {
  for (const qos of [1, 2] as const)
    it(`do not give a new subscription an older QoS ${qos} message after a later one`, async () => {
      const world = await ClusterWorld.start(1, { nodes: 2 })
      await world.subscribe('bystander', 'node-1', 't', { cleanStart: true, expirySeconds: 0 })
      const subscriber = await world.connect('subscriber', 'node-1')
      const publisher = await world.connect('publisher', 'node-0')
      const publish = async (): Promise<void> => {
        assert.equal(publisher.publish('t', qos), true)
        await world.clock.advance(100)
      }

      world.conditions.block('node-1', 'node-0')
      await publish()
      subscriber.subscribe({ filter: 't', qos, barrier: 'local' })
      await world.clock.advance(100)
      await publish()
      assert.deepEqual(world.receivedBy('subscriber'), [payloadOf('publisher', 2)])

      world.node('node-1').crash('killed by the test')
      await world.clock.advance(100)
      world.conditions.unblock('node-1', 'node-0')
      await advanceUntil(world, () => subscriber.isConnected)
      await publish()
      await world.clock.advance(2000)
      const firstArrivals = [...new Set(world.receivedBy('subscriber'))]
      assert.deepEqual(firstArrivals, [payloadOf('publisher', 2), payloadOf('publisher', 3)])
    })
})
