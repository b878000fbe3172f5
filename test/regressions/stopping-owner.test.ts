import assert from 'node:assert/strict'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf, resultOf } from './support.ts'

describe('A node that is leaving the cluster', () => {
  it('starts no migration, which would write to its closed journal', async () => {
    const world = await ClusterWorld.start(1, { nodes: 2 })
    const device = await world.connect('device', 'node-0')
    device.disableReconnect()
    const owner = brokerOf(world.node('node-0'))
    // The owner stays a member until the store has its deregistration.
    world.conditions.slow('node-0', STORE, 500)
    void owner.stop()
    await world.connect('device', 'node-1')

    assert.deepEqual(owner.mqtt.sessions.held.leaving(), [])
    assert.ok(brokerOf(world.node('node-1')).coordinator.ownership.transfer.asks.retry > 0)
  })

  for (const barrier of ['settled', 'all'] as const)
    it(`abandons a migration and a SUBSCRIBE that still wait for routes (${barrier})`, async () => {
      const world = await ClusterWorld.start(1)
      const device = await world.connect('device', 'node-0')
      device.disableReconnect()
      const { broker: owner, main } = world.node('node-0').process ?? assert.fail('node-0 is down')
      // The snapshot waits until node-2 has confirmed the new route, or for two seconds.
      world.conditions.slow('node-2', 'node-0', 3000)
      device.subscribe({ filter: 'commands', qos: 1, barrier })
      await world.clock.advance(50)
      world.client('device', 'node-1').connect()
      await advanceUntil(world, () => owner.mqtt.sessions.held.leaving().length > 0)
      await resultOf(world, owner.stop())
      await resultOf(world, main.store.close())
      await world.clock.advance(3000)

      assert.deepEqual(world.uncaughtErrors, [])
    })

  it('does not read its outboxes for a migration that is committed while the store closes', async () => {
    const world = await ClusterWorld.start(1, { nodes: 2 })
    const device = await world.connect('device', 'node-0')
    device.disableReconnect()
    const { broker: owner, main } = world.node('node-0').process ?? assert.fail('node-0 is down')
    const { volume } = world.node('node-0').disk
    let readCount = 0
    owner.forwarder.pendingForwardsOf = () => {
      readCount++
    }
    volume.hang()
    world.client('device', 'node-1').connect()
    await advanceUntil(world, () => owner.mqtt.sessions.held.leaving().length > 0)
    await resultOf(world, owner.stop())
    const closed = main.store.close()
    volume.resume()
    await resultOf(world, closed)

    assert.equal(readCount, 0)
  })
})
