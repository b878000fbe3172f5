import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A migrating session', () => {
  it('receives a delayed message although its previous owner restarted after withdrawing its routes', async () => {
    const world = await ClusterWorld.start(1)
    const previous = world.node('node-0')
    const departure = () => brokerOf(previous).mqtt.sessions.held.get('device')?.departure
    await world.subscribe('bystander', 'node-0', 'news')
    const publisher = await world.connect('p', 'node-2')
    const device = await world.subscribe('device', 'node-0', 'commands')
    device.disconnect()
    device.connect('node-1')
    await advanceUntil(world, () => departure()?.isWithdrawn === true, 0.1)
    // The withdrawal is committed, but the tail's last frame is lost.
    world.conditions.block('node-0', 'node-1')
    await world.clock.advance(100)
    previous.crash('killed by the test')
    world.conditions.unblock('node-0', 'node-1')
    await advanceUntil(world, () => previous.isReady)
    await world.clock.advance(2000)

    // The second message raises the previous owner's watermark above the first, which is routed only to the new owner.
    world.conditions.block('node-2', 'node-1')
    publisher.publish('commands', 1)
    publisher.publish('news', 1)
    await advanceUntil(world, () => world.receivedBy('bystander').length === 1)
    assert.deepEqual(world.holdersOf('device'), ['node-0', 'node-1'])
    await advanceUntil(world, () => departure() === undefined)
    world.conditions.unblock('node-2', 'node-1')
    await world.clock.advance(3000)

    assert.equal(publisher.outstanding, 0)
    assert.deepEqual(world.receivedBy('device'), ['p-1'])
  })

  it('receives messages in order from a new owner that learns late of its subscription on the previous owner', async () => {
    const world = await ClusterWorld.start(1)
    const publisher = await world.connect('p', 'node-1')
    const device = await world.connect('device', 'node-0')
    const { faultRates } = world.gossip
    world.gossip.faultRates = { ...faultRates, lost: 1 }
    device.subscribe({ filter: 'commands', qos: 1, barrier: 'local' })
    await world.clock.advance(50)
    world.gossip.faultRates = faultRates
    assert.deepEqual(brokerOf(world.node('node-1')).parts.remoteIndex.match('commands'), [])

    // The tail stays open until node-2 has flushed. Meanwhile a digest repairs the routes, and node-1 begins to feed the tail.
    world.conditions.block('node-2', 'node-0')
    device.disconnect()
    device.connect('node-1')
    const sent: string[] = []
    while (sent.length < 25) {
      await world.clock.advance(100)
      publisher.publish('commands', 1)
      sent.push(`p-${String(sent.length + 1)}`)
    }
    world.conditions.unblock('node-2', 'node-0')
    await world.clock.advance(1000)

    // With a local barrier, the first messages may precede the subscription.
    const received = world.receivedBy('device')
    assert.deepEqual(received, sent.slice(-received.length))
  })

  it('keeps its messages if a third node requests it from a new owner that missed the result of its claim', async () => {
    const world = await ClusterWorld.start(1)
    const { arrivals } = brokerOf(world.node('node-1')).mqtt.sessions
    const device = await world.subscribe('device', 'node-0', 'commands')
    device.disconnect()
    const publisher = await world.connect('p', 'node-0')
    publisher.publish('commands', 1)
    await advanceUntil(world, () => publisher.outstanding === 0)

    device.connect('node-1')
    await advanceUntil(world, () => arrivals.isStaged('device'), 0.1)
    // The store applies the claim. Neither its response nor the tail tells node-1 so.
    for (const from of [STORE, 'node-0']) world.conditions.block(from, 'node-1')
    device.dropConnection(false)
    await world.clock.advance(5000)
    const returned = await world.connect('device', 'node-2')
    await world.clock.advance(2000)
    for (const from of [STORE, 'node-0']) world.conditions.unblock(from, 'node-1')
    await advanceUntil(world, () => returned.isConnected)
    await world.clock.advance(1000)

    assert.deepEqual(world.receivedBy('device'), ['p-1'])
  })

  it('receives no duplicates after returning to an owner that had received more relayed messages than a snapshot lists', async () => {
    const world = await ClusterWorld.start(1)
    const device = await world.connect('device', 'node-0')
    device.subscribe({ filter: 'commands', qos: 2, barrier: 'all' })
    await world.subscribe('bystander', 'node-1', 'commands')
    const publisher = await world.connect('p', 'node-2')
    await world.clock.advance(500)

    // The messages migrate with their publisher, and node-1 relays them. The originals stay in the outbox of node-2.
    world.conditions.block('node-2', 'node-0')
    const sent: string[] = []
    while (sent.length < limits.idsAboveWatermarksMax + 10) {
      publisher.publish('commands', 2)
      sent.push(`p-${String(sent.length + 1)}`)
      await advanceUntil(world, () => publisher.outstanding === 0)
    }
    publisher.disconnect()
    publisher.connect('node-1')
    await advanceUntil(world, () => world.receivedBy('device').length === sent.length)
    await world.clock.advance(500)

    // The originals arrive from the next incarnation, so no flush closes the session's gap.
    world.node('node-2').crash('killed by the test')
    for (const nodeId of ['node-1', 'node-0']) {
      device.disconnect()
      device.connect(nodeId)
      await advanceUntil(world, () => device.isConnected)
      await world.clock.advance(200)
    }
    world.conditions.unblock('node-2', 'node-0')
    await world.clock.advance(10_000)

    assert.deepEqual(world.receivedBy('device'), sent)
  })

  it('stays ended if a restored store names its previous owner again', async () => {
    const world = await ClusterWorld.start(1)
    const device = await world.subscribe('device', 'node-0', 'commands')
    world.backUpStore()
    // The previous owner keeps its copy until node-2 has flushed.
    world.conditions.block('node-2', 'node-0')
    device.disconnect()
    device.connect('node-1')
    await advanceUntil(world, () => device.isConnected)
    await world.clock.advance(200)
    device.disconnect(true)
    await world.clock.advance(200)
    assert.deepEqual(world.holdersOf('device'), ['node-0'])

    world.replaceStore('backup')
    world.conditions.unblock('node-2', 'node-0')
    await world.clock.advance(20_000)
    assert.deepEqual(world.holdersOf('device'), [])
  })
})
