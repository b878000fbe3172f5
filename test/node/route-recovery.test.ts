import assert from 'node:assert/strict'
import { ClusterWorld } from './support/cluster-world.ts'

describe('A node that lost its lease in a cluster of five', () => {
  /** Returns once node-0 has registered again but reaches no peer, and its client has published a message. */
  async function rejoinWithoutLinks() {
    const world = await ClusterWorld.start(1, { nodes: 5 })
    const node = world.node('node-0')
    const peers = world.nodes.slice(1).map(({ nodeId }) => nodeId)
    const publisher = await world.connect('publisher', 'node-0')
    node.stop()
    await world.clock.advance(12_000)
    await world.subscribe('subscriber', 'node-1', 'data')
    for (const peer of peers) world.conditions.block('node-0', peer)
    node.continue(false)
    await world.clock.advance(5000)
    assert.equal(node.broker?.coordinator.mayAcknowledge(), true)
    publisher.publish('data', 1)
    await world.clock.advance(3000)
    return {
      world,
      isSpooling: () => node.broker?.forwarder.areQueuesEmpty === false,
      async restoreLinks(count: number) {
        for (const peer of peers.slice(0, count)) world.conditions.unblock('node-0', peer)
        await world.clock.advance(5000)
      },
    }
  }

  it('routes messages only when it knows the subscriptions of all but two peers', async () => {
    const { world, isSpooling, restoreLinks } = await rejoinWithoutLinks()
    assert.equal(isSpooling(), false)
    await restoreLinks(2)
    assert.equal(world.receivedBy('subscriber').length, 1)
  })

  it('spools messages after all if its peers stay unreachable', async () => {
    const { world, isSpooling, restoreLinks } = await rejoinWithoutLinks()
    await world.clock.advance(20_000)
    assert.equal(isSpooling(), true)
    await restoreLinks(4)
    assert.equal(world.receivedBy('subscriber').length, 1)
  })
})
