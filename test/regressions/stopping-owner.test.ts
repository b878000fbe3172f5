import assert from 'node:assert/strict'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { brokerOf } from './support.ts'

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
})
