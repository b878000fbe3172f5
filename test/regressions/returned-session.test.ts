import assert from 'node:assert/strict'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A session that migrates twice in quick succession', () => {
  let world: ClusterWorld
  let publisher: SimClient
  let device: SimClient

  beforeEach(async () => {
    world = await ClusterWorld.start(1, { nodes: 4 })
    publisher = await world.connect('p', 'node-2')
    device = await world.subscribe('device', 'node-0', 'commands')
  })

  async function move(client: SimClient, nodeId: string): Promise<void> {
    client.disconnect()
    client.connect(nodeId)
    await world.clock.advance(20)
    await advanceUntil(world, () => client.isConnected)
  }

  /** Moves the session through node-1. While the link from `cutOff` to node-2 is blocked, publishes on node-2 and then on node-3. */
  async function migrateAndPublish(destination: string, cutOff: string): Promise<void> {
    world.conditions.block(cutOff, 'node-2')
    await move(device, 'node-1')
    await move(device, destination)
    publisher.publish('commands', 1)
    await world.clock.advance(2000)
    await move(publisher, 'node-3')
    publisher.publish('commands', 1)
    await world.clock.advance(100)
    world.conditions.unblock(cutOff, 'node-2')
    await world.clock.advance(8000)
  }

  function loseGossip(): void {
    world.gossip.faultRates = { ...world.gossip.faultRates, lost: 1 }
  }

  it('receives messages in order after an early return if all nodes have the intermediate owner’s routes', async () => {
    await migrateAndPublish('node-0', 'node-0')
    assert.deepEqual(world.receivedBy('device'), ['p-1', 'p-2'])
    assert.equal(brokerOf(world.node('node-0')).mqtt.stats.tailsLate, 1)
    assert.deepEqual(world.incompleteTails.all, [])
  })

  it('receives messages in order on a third node although a node lacks the intermediate owner’s routes', async () => {
    loseGossip()
    await migrateAndPublish('node-3', 'node-1')
    assert.deepEqual(world.receivedBy('device'), ['p-1', 'p-2'])
  })

  it('loses nothing, and reports the possible reordering, if it returns while a node lacks those routes', async () => {
    loseGossip()
    await migrateAndPublish('node-0', 'node-1')
    assert.deepEqual(world.receivedBy('device').toSorted(), ['p-1', 'p-2'])
    assert.equal(brokerOf(world.node('node-0')).mqtt.stats.tailsLate, 1)
    assert.deepEqual(world.incompleteTails.all[0]?.payloads, new Set(['p-2']))
    assert.ok(world.lateTails.all[0]!.atMs >= world.incompleteTails.all[0].atMs)
  })
})
