import assert from 'node:assert/strict'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('The delayed will of a session whose migration has failed', () => {
  it('[MQTT-3.1.2-8] is published if Clean Start ends the session while it is still frozen', async () => {
    const world = await ClusterWorld.start(1)
    await world.subscribe('observer', 'node-1', 'w/#')
    const device = await world.connect('device', 'node-0', { willDelaySeconds: 600 })
    device.disableReconnect()

    // The owner can neither send the snapshot nor thaw the session.
    world.conditions.block('node-0', 'node-2')
    world.conditions.block('node-0', STORE)
    const refused = await world.connect('device', 'node-2')
    refused.disableReconnect()
    await advanceUntil(world, () => brokerOf(world.node('node-2')).mqtt.stats.connectsRefused > 0)
    world.conditions.unblock('node-0', 'node-2')
    const returned = await world.connect('device', 'node-2', { cleanStart: true })
    await advanceUntil(world, () => returned.isConnected)

    world.conditions.unblock('node-0', STORE)
    await world.clock.advance(10_000)
    assert.equal(world.receivedBy('observer').length, 1)
  })
})
