import assert from 'node:assert/strict'
import { ClusterWorld } from '../node/support/cluster-world.ts'

describe('A QoS 2 message that a promoted replica forwards to a session’s previous owner', () => {
  it('is delivered once if its publisher retransmits it minutes after the migration', async () => {
    const world = await ClusterWorld.start(2)
    const subscriber = await world.connect('sub', 'node-1')
    subscriber.subscribe({ filter: 't', qos: 2, barrier: 'all' })
    const publisher = await world.connect('pub', 'node-0')
    subscriber.disconnect()

    // The replica gets the message, but the node can neither forward it nor send PUBREC.
    world.node('node-0').disk.volume.hang()
    publisher.publish('t', 2)
    await world.clock.advance(2000)
    publisher.dropConnection(false)
    await world.connect('sub', 'node-2')
    await world.clock.advance(45_000)
    assert.deepEqual(world.receivedBy('sub'), ['pub-1'])

    await world.clock.advance(120_000)
    publisher.connect('node-1')
    await world.clock.advance(5000)
    assert.equal(publisher.outstanding, 0)
    assert.deepEqual(world.receivedBy('sub'), ['pub-1'])
  })
})
