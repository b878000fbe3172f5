import assert from 'node:assert/strict'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A migrated session that its new owner’s replica has only staged', () => {
  it('survives a failover after its record was reclaimed in an emptied store', async () => {
    const world = await ClusterWorld.start(2)
    const owner = world.node('node-0')
    const [host = assert.fail()] = brokerOf(owner).coordinator.replication.records.inSyncHostsOf('node-0')
    const device = await world.subscribe('device', host, 't')
    device.dropConnection(false)
    ;(await world.connect('publisher', host)).publish('t', 1)
    await world.clock.advance(200)

    device.connect('node-0')
    await advanceUntil(world, () => brokerOf(owner).mqtt.sessions.held.has('device'), 0.05)
    world.conditions.block('node-0', host) // the activation does not reach the replica
    device.dropConnection(false)
    world.replaceStore('empty')
    await world.clock.advance(900)
    owner.shouldRestart = false
    owner.crash('killed by the test')
    world.conditions.unblock('node-0', host)
    await world.clock.advance(30_000)

    device.connect(host)
    await advanceUntil(world, () => device.isConnected)
    await world.clock.advance(1000)
    assert.equal(world.history.connections.at(-1)?.sessionPresent, true)
    assert.deepEqual(world.receivedBy('device'), ['publisher-1'])
  })
})
