import assert from 'node:assert/strict'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { brokerOf } from './support.ts'

for (const isIndexShared of [false, true])
  describe(`A QoS 2 write that is not retained at a limit, and is retransmitted to ${isIndexShared ? 'a worker without' : 'a node with'} an index`, () => {
    const writerNode = isIndexShared ? 'node-0.w1' : 'node-0'

    it('is not followed by a deletion', async () => {
      const retained = { retainedMessagesMax: 1, isIndexShared }
      const world = await ClusterWorld.start(1, { retained, ...(isIndexShared && { workers: 2 }) })
      await world.clock.advance(20_000)
      await world.subscribe('watcher', 'node-1', 'light')
      const writer = await world.connect('writer', writerNode)
      const other = await world.connect('other', 'node-2')
      other.publish('filler', 1, { retain: true })
      await world.clock.advance(5000)

      // The writer's node crashes before the watcher's node has the forward.
      world.conditions.block(writerNode, 'node-1')
      writer.publish('light', 2, { retain: true })
      await world.clock.advance(100)
      assert.equal(brokerOf(world.node(writerNode)).mqtt.stats.retainedRefused, 1)
      writer.dropConnection(false)
      world.node(writerNode).crash('killed by the test')
      world.conditions.unblock(writerNode, 'node-1')
      await world.clock.advance(20_000)
      writer.connect(writerNode)
      await world.clock.advance(30_000)
      assert.deepEqual(world.receivedBy('watcher'), ['writer-1'])
    })
  })
