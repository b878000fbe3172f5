import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { payloadOf } from '../../sim/clients/history.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'

describe('A node that has yet to stop after a failed write', () => {
  for (const publisherNode of ['node-0', 'node-1'])
    it(`loses no message for its sessions that is published on ${publisherNode}`, async () => {
      const world = await ClusterWorld.start(1)
      const node = world.node('node-0')
      const subscriber = await world.subscribe('subscriber', 'node-0', 't')
      subscriber.disconnect()
      const first = await world.connect('first', 'node-2')
      const late = await world.connect('late', publisherNode)

      // A simulated node crashes at once, but a real one takes some time to stop.
      const crash = mock.method(node, 'crash', () => undefined)
      node.disk.isFull = true
      first.publish('t', 1)
      await world.clock.advance(100)
      assert.ok(crash.mock.callCount() > 0, 'the write has failed')
      late.publish('t', 1)
      await world.clock.advance(100)

      crash.mock.restore()
      node.disk.isFull = false
      node.crash('test')
      await world.clock.advance(30_000)
      subscriber.connect()
      await world.clock.advance(5000)
      assert.deepEqual(world.receivedBy('subscriber').sort(), [payloadOf('first', 1), payloadOf('late', 1)])
    })
})
