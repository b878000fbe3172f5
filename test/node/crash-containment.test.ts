import assert from 'node:assert/strict'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from './support/cluster-world.ts'

describe('A crash in a busy cluster', () => {
  it('costs the store one read and one swap per returning client, and one handoff request in all', async () => {
    const world = await ClusterWorld.start(2)
    const clientIds = Array.from({ length: 50 }, (_, index) => `device-${index}`)
    for (const clientId of clientIds) (await world.connect(clientId, 'node-0')).disableReconnect()
    world.node('node-0').shouldRestart = false
    world.node('node-0').loseMachine()
    const clients = clientIds.map(clientId => world.client(clientId, 'node-1'))
    await world.clock.advance(1000)
    for (const client of clients) client.connect()
    await world.clock.advance(9000)

    assert.ok(clients.every(({ isConnected }) => isConnected))
    const { claims, handoff } = world.node('node-1').broker?.coordinator.ownership ?? assert.fail()
    assert.ok(handoff.stats.asked <= 1, `${handoff.stats.asked} handoff requests`)
    assert.equal(claims.stats.batchedOperations, 2 * clients.length)
  })

  describe('during which a slow store lets all leases expire', () => {
    /** The crashed node is a witness, so the others cannot run on peer leases. */
    async function expireLeases(): Promise<{ world: ClusterWorld; departed: Set<string> }> {
      const world = await ClusterWorld.start(2, { nodes: 4 })
      const departed = new Set<string>()
      world.node('node-1').broker?.coordinator.addListener({
        onMembersChanged: members => {
          for (const { nodeId } of world.nodes)
            if (!members.some(member => member.nodeId === nodeId)) departed.add(nodeId)
        },
      })
      world.node('node-0').shouldRestart = false
      world.node('node-0').crash('killed')
      for (const { nodeId } of world.nodes) world.conditions.block(nodeId, STORE)
      await world.clock.advance(6000)
      assert.equal(world.node('node-1').broker?.coordinator.mayAcknowledge(), false)
      return { world, departed }
    }

    it('leaves the survivors linked while they register again', async () => {
      const { world, departed } = await expireLeases()
      for (const { nodeId } of world.nodes) {
        world.conditions.unblock(nodeId, STORE)
        await world.clock.advance(1000)
      }
      await world.clock.advance(15_000)
      assert.deepEqual([...departed], ['node-0'])
      assert.ok(world.nodes.slice(1).every(({ isReady }) => isReady))
    })

    it('still removes a linked member that does not register again', async () => {
      const { world, departed } = await expireLeases()
      for (const nodeId of ['node-1', 'node-2']) world.conditions.unblock(nodeId, STORE)
      await world.clock.advance(15_000)
      assert.deepEqual([...departed], ['node-0', 'node-3'])
    })
  })

  it('leaves a node on peer leases if its witnesses take longer than its retry interval to respond', async () => {
    const world = await ClusterWorld.start(1)
    world.conditions.slow('node-1', 'node-0', 1500)
    world.conditions.block('node-0', STORE)
    await world.clock.advance(20_000)
    assert.equal(world.node('node-0').broker?.coordinator.mayAcknowledge(), true)
  })
})
