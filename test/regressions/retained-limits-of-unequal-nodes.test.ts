import assert from 'node:assert/strict'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { brokerOf } from './support.ts'

describe('Nodes with different retained limits', () => {
  /** Retains six topics through one node. Returns which were acknowledged, and checks that every index has exactly those. */
  async function retainThrough(world: ClusterWorld, nodeId: string): Promise<boolean[]> {
    await world.clock.advance(20_000)
    const writer = await world.connect('writer', nodeId)
    for (let index = 0; index < 6; index++) {
      writer.publish(`status/${index}`, 1, { retain: true })
      await world.clock.advance(3000)
    }
    const { publishes } = world.history
    const isAcknowledged = publishes.map(
      ({ acknowledgedMs, isRefused }) => acknowledgedMs !== undefined && isRefused !== true,
    )
    for (const nodeId of ['node-0', 'node-1', 'node-2']) {
      const { retained } = brokerOf(world.node(nodeId)).mqtt
      assert.deepEqual(
        publishes.map(({ topic }) => retained.get(topic) !== undefined),
        isAcknowledged,
      )
    }
    return isAcknowledged
  }

  const firstOfSix = (count: number): boolean[] => Array.from({ length: 6 }, (_, index) => index < count)

  it('follow the default of the smallest machine', async () => {
    const messagesDefaults = { 'node-0': 5, 'node-1': 5, 'node-2': 3 }
    const world = await ClusterWorld.start(1, { retained: { messagesDefaults } })
    assert.deepEqual(await retainThrough(world, 'node-0'), firstOfSix(3))
  })

  it('keep a limit that the operator has set, and a smaller peer stores what it admits', async () => {
    const retained = { retainedMessagesMax: 5, messagesDefaults: { 'node-2': 3 } }
    assert.deepEqual(await retainThrough(await ClusterWorld.start(1, { retained }), 'node-0'), firstOfSix(5))
  })

  it('refuse on a worker that reads a shared index', async () => {
    const retained = { retainedMessagesMax: 4, isIndexShared: true }
    const world = await ClusterWorld.start(1, { retained, workers: 2 })
    assert.deepEqual(await retainThrough(world, 'node-0.w1'), firstOfSix(4))
    assert.equal(brokerOf(world.node('node-0.w1')).retainedReplication.sharedIndex.role, 'reader')
  })
})
