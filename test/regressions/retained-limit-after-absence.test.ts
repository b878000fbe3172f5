import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { payloadOf } from '../../sim/clients/history.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf, resultOf } from './support.ts'

for (const retained of [{ retainedBytesMax: 1 }, { retainedMessagesMax: 1 }])
  describe(`A node that starts alone at its ${Object.keys(retained).join()}`, () => {
    let world: ClusterWorld

    async function retain(publisher: string, nodeId: string, topic: string): Promise<void> {
      const client = await world.connect(publisher, nodeId, { cleanStart: true, expirySeconds: 0 })
      assert.equal(client.publish(topic, 1, { retain: true }), true)
      await world.clock.advance(3000)
      client.disconnect()
      await world.clock.advance(200)
    }

    async function crash(...nodeIds: string[]): Promise<void> {
      for (const nodeId of nodeIds) {
        world.node(nodeId).shouldRestart = false
        world.node(nodeId).crash('test')
      }
      await world.clock.advance(20_000)
    }

    async function start(...nodeIds: string[]): Promise<void> {
      for (const nodeId of nodeIds) world.node(nodeId).boot()
      await advanceUntil(world, () =>
        nodeIds.every(nodeId => world.node(nodeId).broker?.mqtt.sessions.held.isServing === true),
      )
      await world.clock.advance(10_000)
    }

    /** Afterwards node-0 has only `own`, and the other nodes have only `status`. */
    async function startAlone(): Promise<void> {
      world = await ClusterWorld.start(1, { retained })
      await crash('node-0')
      await retain('online', 'node-1', 'status')
      await crash('node-1', 'node-2')
      await start('node-0')
      await retain('filler', 'node-0', 'own')
    }

    async function assertUpdateIsRetained(): Promise<void> {
      await retain('offline', 'node-0', 'status')
      await start(...world.nodes.slice(1).map(({ nodeId }) => nodeId))
      for (const { nodeId } of world.nodes) {
        await world.subscribe(`reader-${nodeId}`, nodeId, 'status')
        assert.deepEqual(world.receivedBy(`reader-${nodeId}`), [payloadOf('offline', 1)])
      }
    }

    it('retains a small update of a topic that was created while it was down', async () => {
      await startAlone()
      await assertUpdateIsRetained()
    })

    it('retains such an update after it has promoted the replica of another node', async () => {
      world = await ClusterWorld.start(2, { retained })
      await world.clock.advance(20_000)
      // node-0 goes down first, but too briefly for its replica of node-2 to lose its in-sync status.
      world.node('node-0').shouldRestart = false
      world.node('node-0').crash('test')
      const client = await world.connect('online', 'node-1', { cleanStart: true, expirySeconds: 0 })
      assert.equal(client.publish('status', 1, { retain: true }), true)
      await world.clock.advance(200)
      client.disconnect()
      await crash('node-1', 'node-2')
      await start('node-0')
      await advanceUntil(world, () => brokerOf(world.node('node-0')).coordinator.absentNodes.length === 1)
      await world.clock.advance(5000)
      await retain('filler', 'node-0', 'own')
      await assertUpdateIsRetained()
    })

    describe('after the only other node has failed over', () => {
      const OVERSHOOT_TOPICS_MAX = 10_000
      const node = () => brokerOf(world.node('node-0'))

      beforeEach(async () => {
        world = await ClusterWorld.start(2, { nodes: 2, retained })
        await world.clock.advance(20_000)
        // The replica of node-1 stays in sync, but the index on node-0 misses the message.
        mock.method(node().mqtt.retained, 'apply', () => false)
        const client = await world.connect('online', 'node-1', { cleanStart: true, expirySeconds: 0 })
        assert.equal(client.publish('status', 1, { retain: true }), true)
        await world.clock.advance(100)
        client.disconnect()
        await crash('node-0', 'node-1')
        await start('node-0')
        await advanceUntil(world, () => node().coordinator.knownNodes.isRetired('node-1'))
        await world.clock.advance(20_000)
        await retain('filler', 'node-0', 'own')
      })

      it('retains a small update of a topic that it has missed', () => assertUpdateIsRetained())

      it('retains such an update after another restart', async () => {
        await crash('node-0')
        await start('node-0')
        await assertUpdateIsRetained()
      })

      it('applies the limit again once an operator has forgotten that node', async () => {
        await resultOf(world, node().coordinator.knownNodes.retire('node-1'))
        await retain('late', 'node-0', 'new')
        assert.equal(node().mqtt.retained.get('new'), undefined)
        assert.equal(world.history.publishes.at(-1)?.isRefused, true)
      })

      it('exceeds the limit by a bounded number of topics, and then refuses a possible update', async () => {
        const { retained } = node().mqtt
        const own = retained.get('own')
        assert.ok(own !== undefined)
        for (let index = 0; index < OVERSHOOT_TOPICS_MAX + 10; index++)
          retained.publish({ ...own, topic: `new/${index}`, payload: Buffer.from('x') })
        assert.equal(retained.limits.count, 1 + OVERSHOOT_TOPICS_MAX)
        await retain('offline', 'node-0', 'status')
        assert.equal(world.history.publishes.at(-1)?.isRefused, true)
        await retain('update', 'node-0', 'own')
        assert.notEqual(world.history.publishes.at(-1)?.acknowledgedMs, undefined)
      })
    })

    it('applies the limit again once it has met another node, even if that node fails', async () => {
      await startAlone()
      await start('node-1')
      await crash('node-1')
      await retain('late', 'node-0', 'new')
      assert.equal(brokerOf(world.node('node-0')).mqtt.retained.get('new'), undefined)
    })
  })
