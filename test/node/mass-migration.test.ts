import assert from 'node:assert/strict'
import { generate } from 'mqtt-packet'
import { ClusterWorld } from './support/cluster-world.ts'

const SESSION_RESUMED = generate({ cmd: 'connack', returnCode: 0, sessionPresent: true })
/** Exceeds the claimant's timeout for the snapshot, and the owner's timeout for the swap. */
const DELAY_MS = 4200

describe('Clients that move away from a slow owner', () => {
  /** Returns the number of clients that resume their sessions at the first attempt. */
  async function connectAll(world: ClusterWorld, count: number, nodeId: string): Promise<number> {
    let resumed = 0
    const onData = (bytes: Uint8Array): void => {
      if (SESSION_RESUMED.equals(bytes)) resumed++
    }
    const sockets = Array.from({ length: count }, (_, index) => {
      const socket = world.node(nodeId).dial({ onData, onClose() {} }) ?? assert.fail()
      socket.send(generate({ cmd: 'connect', clientId: `device-${index}`, keepalive: 0, clean: false }))
      return socket
    })
    await world.clock.advance(9000)
    for (const socket of sockets) socket.reset()
    await world.clock.advance(100)
    return resumed
  }

  async function move(count: number): Promise<number> {
    const world = await ClusterWorld.start(1)
    await connectAll(world, count, 'node-0')
    // In two steps, because the link would not survive a silence of `DELAY_MS`.
    for (const delayMs of [DELAY_MS / 2, DELAY_MS]) {
      world.conditions.slow('node-0', 'node-1', delayMs)
      await world.clock.advance(5000)
    }
    return connectAll(world, count, 'node-1')
  }

  it('get longer timeouts if they are many', async () => {
    assert.equal(await move(40), 40)
  })

  it('time out as usual if they are few', async () => {
    assert.equal(await move(10), 0)
  })

  it('cause no repeated tail frames if they are many', async () => {
    const world = await ClusterWorld.start(1)
    await connectAll(world, 40, 'node-0')
    const { tails } = world.node('node-1').broker?.mqtt.sessions ?? assert.fail()
    const take = tails.take.bind(tails)
    let lastFrames = 0
    tails.take = (clientId, from, frame) => {
      if (frame.end === 'complete') lastFrames++
      return take(clientId, from, frame)
    }
    world.conditions.slow('node-0', 'node-1', 1500)
    await connectAll(world, 40, 'node-1')
    await world.clock.advance(10_000)
    assert.equal(lastFrames, 40)
  })
})
