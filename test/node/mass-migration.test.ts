import assert from 'node:assert/strict'
import { generate } from 'mqtt-packet'
import { ClusterWorld } from './support/cluster-world.ts'

const CLIENT_IDS = Array.from({ length: 100 }, (_, index) => `device-${index}`)

describe('Many clients that move to another node at once', () => {
  let world: ClusterWorld

  /** Returns the number of clients that get a CONNACK at their first attempt. */
  async function connectAll(nodeId: string): Promise<number> {
    let connacks = 0
    const sockets = CLIENT_IDS.map(clientId => {
      const socket = world.node(nodeId).dial({ onData: () => void connacks++, onClose() {} }) ?? assert.fail()
      socket.send(generate({ cmd: 'connect', clientId, keepalive: 0, clean: false }))
      return socket
    })
    await world.clock.advance(9000)
    for (const socket of sockets) socket.reset()
    await world.clock.advance(100)
    return connacks
  }

  it('are served by a slow owner without a repeated request', async () => {
    world = await ClusterWorld.start(1)
    await connectAll('node-0')
    world.conditions.slow('node-0', 'node-1', 2200)
    world.conditions.slow('node-1', 'node-0', 2200)
    assert.equal(await connectAll('node-1'), CLIENT_IDS.length)
    assert.equal(world.node('node-1').broker?.coordinator.ownership.transfer.asks.asked, CLIENT_IDS.length)
  })
})
