import assert from 'node:assert/strict'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { brokerOf } from './support.ts'

for (const isIndexShared of [false, true])
  describe(`A retained write on a stalled link to a ${isIndexShared ? 'worker without' : 'node with'} an index`, () => {
    const subscriberNode = isIndexShared ? 'node-1.w1' : 'node-1'
    let world: ClusterWorld
    let publisher: SimClient

    const droppedCount = () => brokerOf(world.node(subscriberNode)).forwarder.receiver.stats.overtaken

    async function write(client: SimClient, { isEmpty = false } = {}): Promise<void> {
      assert.ok(client.publish('t', 0, { retain: true, isEmpty }))
      await world.clock.advance(20)
    }

    async function moveTo(nodeId: string): Promise<void> {
      publisher.dropConnection(false)
      publisher.connect(nodeId)
      do await world.clock.advance(10)
      while (!publisher.isConnected)
    }

    async function recoverAfter(delayMs: number): Promise<void> {
      await world.clock.advance(delayMs)
      world.conditions.unblock('node-0', subscriberNode)
      await world.clock.advance(10_000)
    }

    beforeEach(async () => {
      world = await ClusterWorld.start(1, {
        retained: { isIndexShared },
        ...(isIndexShared && { workers: 2 }),
      })
      await world.clock.advance(20_000)
      await world.subscribe('sub', subscriberNode, 't')
      publisher = await world.connect('pub', 'node-0')
      assert.equal(
        brokerOf(world.node(subscriberNode)).mqtt.retained.sharing?.view !== undefined,
        isIndexShared,
      )
      world.conditions.block('node-0', subscriberNode)
    })

    for (const isEmpty of [false, true])
      for (const stallMs of [100, 3000])
        it(`is dropped ${stallMs} ms after its migrated publisher's next ${isEmpty ? 'deletion' : 'message'}`, async () => {
          await write(publisher)
          await moveTo('node-2')
          await write(publisher, { isEmpty })
          await recoverAfter(stallMs)
          assert.deepEqual(world.receivedBy('sub'), [isEmpty ? '' : 'pub-2'])
          assert.equal(droppedCount(), 1)
        })

    it('is dropped if another client has replaced the next message too', async () => {
      await write(publisher)
      await moveTo('node-2')
      await write(publisher)
      await write(await world.connect('other', 'node-2'))
      await recoverAfter(1000)
      assert.deepEqual(world.receivedBy('sub'), ['pub-2', 'other-1'])
    })

    it('is skipped by the session if it is concurrent with the write of another client', async () => {
      await write(publisher)
      await write(await world.connect('other', 'node-2'))
      await recoverAfter(0)
      assert.deepEqual(world.receivedBy('sub'), ['other-1'])
      assert.equal(droppedCount(), 0)
    })

    it('is delivered if it is still the stored one', async () => {
      await write(publisher)
      await moveTo('node-2')
      await recoverAfter(3000)
      assert.deepEqual(world.receivedBy('sub'), ['pub-1'])
      assert.equal(droppedCount(), 0)
    })

    it('is delivered at QoS 1, however old it is', async () => {
      assert.ok(publisher.publish('t', 1, { retain: true }))
      await write(await world.connect('other', 'node-2'))
      await recoverAfter(3000)
      assert.ok(world.receivedBy('sub').includes('pub-1'))
    })
  })
