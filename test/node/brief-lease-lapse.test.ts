import assert from 'node:assert/strict'
import { generate } from 'mqtt-packet'
import { NodeLease } from '../../coordination/members/node-lease.ts'
import { ClusterWorld } from './support/cluster-world.ts'

describe('A lease that lapses and is renewed within one event loop turn', () => {
  it('does not leave a publisher paused', async () => {
    const world = await ClusterWorld.start(2)
    await world.subscribe('watcher', 'node-0', 't')
    const socket = world.node('node-1').dial({ onData() {}, onClose() {} }) ?? assert.fail()
    socket.send(generate({ cmd: 'connect', clientId: 'device', keepalive: 0 }))
    await world.clock.advance(200)

    // The lease thread's renewal arrives just after the check for the next PUBLISH.
    const { ownership } = world.node('node-1').broker?.coordinator ?? assert.fail()
    const mayAcknowledge = ownership.mayAcknowledge.bind(ownership)
    const isHeld = Object.getOwnPropertyDescriptor(NodeLease.prototype, 'isHeld') ?? assert.fail()
    ownership.mayAcknowledge = () => {
      ownership.mayAcknowledge = mayAcknowledge
      NodeLease.prototype.isHeld = () => false
      const result = mayAcknowledge()
      Object.defineProperty(NodeLease.prototype, 'isHeld', isHeld)
      return result
    }
    socket.send(
      generate({ cmd: 'publish', topic: 't', payload: 'a', qos: 1, messageId: 1, dup: false, retain: false }),
    )
    await world.clock.advance(5000)
    assert.deepEqual(world.receivedBy('watcher'), ['a'])
  })
})
