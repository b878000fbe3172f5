import assert from 'node:assert/strict'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A will that only the journal has, as after a restore of the store', () => {
  it('is published if Clean Start ends its session before the restarted owner serves', async () => {
    const world = await ClusterWorld.start(1)
    const owner = world.node('node-0')
    await world.subscribe('observer', 'node-1', 'w/#')
    const device = await world.connect('device', 'node-0', { willDelaySeconds: 600 })
    device.disableReconnect()
    const { state } = world.service
    const { key } = state.range('/grapevine/sim/wills/')[0] ?? assert.fail()
    state.transact({ compare: [], success: [{ type: 'delete', key }], failure: [] })

    // The owner waits for this peer before it serves.
    world.conditions.block('node-2', 'node-0')
    owner.crash('killed by the test')
    const returned = await world.connect('device', 'node-1', { cleanStart: true })
    await advanceUntil(world, () => returned.isConnected)
    assert.equal(brokerOf(owner).mqtt.sessions.isServing, false)

    world.conditions.unblock('node-2', 'node-0')
    await world.clock.advance(20_000)
    assert.equal(world.receivedBy('observer').length, 1)
  })
})
