import assert from 'node:assert/strict'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil } from './support.ts'

describe('A node that starts from an outdated disk', () => {
  it('waits for a replica host that is a member but misses the first query for its position', async () => {
    const world = await ClusterWorld.start(2, { nodes: 2 })
    const [owner, host] = [world.node('node-0'), world.node('node-1')]
    const device = await world.subscribe('device', 'node-0', 'commands')
    device.disconnect()
    const publisher = await world.connect('p', 'node-0')
    const snapshot = owner.snapshot()
    publisher.publish('commands', 1)
    await advanceUntil(world, () => publisher.outstanding === 0)

    host.setWatching(false)
    owner.rollBack(snapshot)
    await world.clock.advance(10_000)
    host.setWatching(true)
    device.connect()
    await advanceUntil(world, () => device.isConnected)
    await world.clock.advance(1000)

    assert.deepEqual(world.receivedBy('device'), ['p-1'])
  })
})
