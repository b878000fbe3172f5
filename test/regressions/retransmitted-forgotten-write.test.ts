import assert from 'node:assert/strict'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { brokerOf } from './support.ts'

const TOMBSTONE_TTL_MS = 10_000
/** Long enough for a sweep to remove an expired tombstone. */
const FORGET_MS = TOMBSTONE_TTL_MS + 60_000

for (const isIndexShared of [false, true])
  describe(`A QoS 2 write that is retransmitted after its topic’s tombstone is gone, to ${isIndexShared ? 'a worker without' : 'a node with'} an index`, () => {
    const writerNode = isIndexShared ? 'node-0.w1' : 'node-0'
    let world: ClusterWorld
    let writer: SimClient
    let other: SimClient

    beforeEach(async () => {
      const retained = { retainedTombstoneTtlMs: TOMBSTONE_TTL_MS, isIndexShared }
      world = await ClusterWorld.start(1, { retained, ...(isIndexShared && { workers: 2 }) })
      await world.clock.advance(20_000)
      await world.subscribe('watcher', 'node-1', 'light')
      writer = await world.connect('writer', writerNode)
      other = await world.connect('other', 'node-2')
    })

    /** The writer's node stores the write, and crashes before the watcher's node has its forward. */
    async function publishAndCrash(isEmpty: boolean): Promise<void> {
      world.conditions.block(writerNode, 'node-1')
      writer.publish('light', 2, { retain: true, isEmpty })
      await world.clock.advance(100)
      writer.dropConnection(false)
      world.node(writerNode).crash('killed by the test')
      world.conditions.unblock(writerNode, 'node-1')
    }

    it('does not remain a subscriber’s last write if it is a deletion, and a newer message is still in transit', async () => {
      await publishAndCrash(true)
      await world.clock.advance(FORGET_MS)
      const inside = isIndexShared ? ['node-0', 'node-0.w1'] : ['node-0']
      const outside = ['node-1', 'node-2', ...(isIndexShared ? ['node-1.w1', 'node-2.w1'] : [])]
      const links = inside.flatMap(to => outside.map(from => [from, to] as const))
      for (const [from, to] of links) world.conditions.block(from, to)
      other.publish('light', 1, { retain: true })
      await world.clock.advance(100)
      writer.connect(writerNode)
      await world.clock.advance(500)
      for (const [from, to] of links) world.conditions.unblock(from, to)
      await world.clock.advance(30_000)
      assert.deepEqual(world.receivedBy('watcher').slice(-2), ['', 'other-1'])
    })

    it('does not remain a subscriber’s last write, or return, if it has been deleted', async () => {
      await publishAndCrash(false)
      other.publish('light', 1, { retain: true, isEmpty: true })
      await world.clock.advance(FORGET_MS)
      writer.connect(writerNode)
      await world.clock.advance(30_000)
      assert.deepEqual(world.receivedBy('watcher').slice(-2), ['writer-1', ''])
      for (const node of world.nodes) assert.equal(brokerOf(node).mqtt.retained.get('light'), undefined)
    })
  })
