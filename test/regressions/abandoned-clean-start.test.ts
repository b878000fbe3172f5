import assert from 'node:assert/strict'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A Clean Start that was refused because its request was delayed', () => {
  it('does not end the session that the client has resumed since', async () => {
    const world = await ClusterWorld.start(1)
    const device = await world.subscribe('device', 'node-0', 't')
    device.disconnect()
    // The delay grows in steps, so that the link does not time out.
    for (let delayMs = 1000; delayMs <= 7000; delayMs += 1000) {
      world.conditions.slow('node-1', 'node-0', delayMs)
      await world.clock.advance(1000)
    }
    const refused = await world.connect('device', 'node-1', { cleanStart: true })
    refused.disableReconnect()
    await advanceUntil(world, () => brokerOf(world.node('node-1')).mqtt.stats.connectsRefused > 0)

    const resumed = await world.connect('device', 'node-0')
    resumed.disableReconnect()
    await world.clock.advance(15_000)
    assert.equal(resumed.isConnected, true)
    assert.deepEqual(world.holdersOf('device'), ['node-0'])
  })

  it('does not end that session if the request went through the store', async () => {
    const world = await ClusterWorld.start(1)
    const { mqtt, coordinator } = brokerOf(world.node('node-1'))
    const device = await world.subscribe('device', 'node-0', 't')
    device.disconnect()
    world.conditions.block('node-0', 'node-1')
    world.conditions.block('node-1', 'node-0')
    await world.clock.advance(15_000)
    world.conditions.block(STORE, 'node-0')
    const refused = await world.connect('device', 'node-1', { cleanStart: true })
    refused.disableReconnect()
    await advanceUntil(world, () => mqtt.stats.connectsRefused > 0)
    assert.equal(coordinator.ownership.handoff.stats.unanswered, 1)

    const resumed = await world.connect('device', 'node-0')
    resumed.disableReconnect()
    assert.equal(resumed.isConnected, true)
    world.conditions.unblock(STORE, 'node-0')
    await world.clock.advance(3000)
    assert.deepEqual(world.holdersOf('device'), ['node-0'])
  })
})

describe('A delayed Clean Start', () => {
  for (const [delayedBy, from, to] of [
    ['the store', STORE, 'node-1'],
    ['a link', 'node-1', 'node-0'],
  ] as const)
    it(`does not end the session of a later connection that has closed, if ${delayedBy} delays it`, async () => {
      const world = await ClusterWorld.start(1)
      const first = await world.subscribe('device', 'node-0', 't')
      first.disconnect()
      world.conditions.slow(from, to, 1800)
      const delayed = await world.connect('device', 'node-1', { cleanStart: true })
      delayed.disableReconnect()
      await world.clock.advance(1100)
      const later = await world.connect('device', 'node-0')
      later.disconnect()
      await world.clock.advance(600)
      world.conditions.slow(from, to, 0)
      await world.clock.advance(15_000)
      assert.deepEqual([world.holdersOf('device'), delayed.isConnected], [['node-0'], false])
    })
})
