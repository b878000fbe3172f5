import assert from 'node:assert/strict'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A member of a shared subscription whose session waits for its previous owner', () => {
  it('gives up its keys after the stall timeout, and gets them back when the wait ends', async () => {
    const world = await ClusterWorld.start(1, { sharedStrategy: 'hash-topic' })
    const working = await world.connect('working', 'node-0')
    const previous = await world.connect('migrated', 'node-1')
    for (const member of [working, previous])
      member.subscribe({ filter: 't/+', group: 'g', qos: 1, barrier: 'all' })
    const publisher = await world.connect('publisher', 'node-0')
    const publishRound = async (): Promise<void> => {
      for (let key = 0; key < 10; key++) publisher.publish(`t/${key}`, 1)
      await world.clock.advance(400)
    }
    await world.clock.advance(500)

    previous.disconnect()
    const migrated = world.client('migrated', 'node-0')
    migrated.connect()
    const { held } = brokerOf(world.node('node-0')).mqtt.sessions
    await advanceUntil(world, () => held.has('migrated'), 0.1)
    world.conditions.block('node-1', 'node-0')
    await advanceUntil(world, () => migrated.isConnected)
    await publishRound()
    assert.ok(world.receivedBy('working').length < 10, 'some keys belong to the migrated member')

    await world.clock.advance(8000)
    assert.equal(world.receivedBy('working').length, 10)
    await publishRound()
    assert.equal(world.receivedBy('working').length, 20)

    world.conditions.unblock('node-1', 'node-0')
    await world.clock.advance(10_000)
    await publishRound()
    assert.ok(world.receivedBy('migrated').length > 0)
    assert.equal(world.receivedBy('working').length + world.receivedBy('migrated').length, 30)
  })
})
