import assert from 'node:assert/strict'
import { payloadOf } from '../../sim/clients/history.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A node that has yet to stop after a failed write', () => {
  for (const publisherNode of ['node-0', 'node-1'])
    it(`loses no message for its sessions that is published on ${publisherNode}`, async () => {
      const world = await ClusterWorld.start(1)
      const node = world.node('node-0')
      const subscriber = await world.subscribe('subscriber', 'node-0', 't')
      subscriber.disconnect()
      const first = await world.connect('first', 'node-2')
      const late = await world.connect('late', publisherNode)

      node.disk.isFull = true
      first.publish('t', 1)
      await advanceUntil(world, () => brokerOf(node).hasFailed, 1)
      late.publish('t', 1)
      await advanceUntil(world, () => !node.isRunning)

      node.disk.isFull = false
      await world.clock.advance(30_000)
      subscriber.connect()
      await world.clock.advance(5000)
      // The failed write may have reached the disk, in which case its QoS 1 message arrives twice (PROTOCOL 15.4).
      const received = new Set(world.receivedBy('subscriber'))
      assert.deepEqual(received, new Set([payloadOf('first', 1), payloadOf('late', 1)]))
    })
})
