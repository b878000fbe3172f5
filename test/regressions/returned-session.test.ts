import assert from 'node:assert/strict'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

async function move(world: ClusterWorld, client: SimClient, nodeId: string): Promise<void> {
  client.disconnect()
  client.connect(nodeId)
  await world.clock.advance(20)
  await advanceUntil(world, () => client.isConnected)
}

describe('A session that migrates twice in quick succession', () => {
  let world: ClusterWorld
  let publisher: SimClient
  let device: SimClient

  beforeEach(async () => {
    world = await ClusterWorld.start(1, { nodes: 4 })
    publisher = await world.connect('p', 'node-2')
    device = await world.subscribe('device', 'node-0', 'commands')
  })

  /** Moves the session through node-1. While the link from `cutOff` to node-2 is blocked, publishes on node-2 and then on node-3. */
  async function migrateAndPublish(destination: string, cutOff: string, delayMs = 0): Promise<void> {
    world.conditions.block(cutOff, 'node-2')
    await move(world, device, 'node-1')
    await move(world, device, destination)
    if (delayMs > 0) await world.clock.advance(delayMs)
    publisher.publish('commands', 1)
    await world.clock.advance(2000)
    await move(world, publisher, 'node-3')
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

  it('keeps the first owner’s routes until the intermediate owner has caught up, which preserves the order', async () => {
    loseGossip()
    await migrateAndPublish('node-3', 'node-1', 3000)
    assert.deepEqual(world.receivedBy('device'), ['p-1', 'p-2'])
    assert.equal(brokerOf(world.node('node-3')).mqtt.stats.tailsLate, 0)
    assert.deepEqual(world.holdersOf('device'), ['node-3'])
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

describe('A session that returns through two other nodes, with unfinished tails on all three', () => {
  for (const state of ['waiting', 'in flight'])
    it(`receives new messages in order if a message of the second tail is ${state} at its return`, async () => {
      const world = await ClusterWorld.start(1, { nodes: 4 })
      const device = await world.subscribe('device', 'node-0', 'commands')
      const early = await world.connect('early', 'node-0')
      const late = await world.connect('late', 'node-1')
      // No tail ends while a node is down, because that node may have pending forwards.
      world.node('node-3').shouldRestart = false
      world.node('node-3').crash('test')
      await world.clock.advance(20_000)
      await move(world, device, 'node-1')
      await world.clock.advance(1000)

      world.conditions.block('node-0', 'node-1')
      world.conditions.block('node-1', 'node-0')
      for (let count = 0; count < 3; count++) early.publish('commands', 1)
      await move(world, device, 'node-2')
      if (state === 'waiting') device.disconnect()
      else device.setStalled(true)
      await world.clock.advance(20)
      late.publish('commands', 1)
      await world.clock.advance(1000)
      await move(world, device, 'node-0')
      for (let count = 0; count < 5; count++) late.publish('commands', 1)
      await world.clock.advance(1000)
      world.conditions.unblock('node-0', 'node-1')
      world.conditions.unblock('node-1', 'node-0')
      world.node('node-3').boot()
      await world.clock.advance(8000)

      const received = [...new Set(world.receivedBy('device'))]
      const from = (publisher: string): string[] => received.filter(payload => payload.startsWith(publisher))
      assert.deepEqual(from('early'), ['early-1', 'early-2', 'early-3'])
      assert.deepEqual(from('late'), ['late-1', 'late-2', 'late-3', 'late-4', 'late-5', 'late-6'])
    })
})

describe('A session that migrates twice while a node is down', () => {
  it('gets the first owner’s tail without waiting for the second owner to finish', async () => {
    const world = await ClusterWorld.start(1, { nodes: 4 })
    const device = await world.subscribe('device', 'node-0', 'commands')
    const publisher = await world.connect('p', 'node-0')
    world.node('node-3').shouldRestart = false
    world.node('node-3').crash('test')
    await move(world, device, 'node-1')
    await move(world, device, 'node-2')
    await advanceUntil(world, () => world.node('node-2').broker?.coordinator.members.length === 3)
    publisher.publish('commands', 1)
    await world.clock.advance(4000)

    assert.deepEqual(world.receivedBy('device'), ['p-1'])
    assert.equal(brokerOf(world.node('node-2')).mqtt.stats.tailsLate, 0)
  })
})
