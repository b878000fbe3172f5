import assert from 'node:assert/strict'
import { generate } from 'mqtt-packet'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from './support/cluster-world.ts'

describe('A CONNECT whose client has given up', () => {
  let world: ClusterWorld

  beforeEach(async () => {
    world = await ClusterWorld.start(1)
    const first = attempt('node-0', false)
    await world.clock.advance(200)
    first.socket.reset()
  })

  function attempt(nodeId: string, clean: boolean) {
    const events: string[] = []
    const listener = { onData: () => void events.push('connack'), onClose: () => void events.push('close') }
    const socket = world.node(nodeId).dial(listener) ?? assert.fail()
    socket.send(generate({ cmd: 'connect', clientId: 'device', keepalive: 0, clean }))
    return { socket, events }
  }

  it('does not migrate the session', async () => {
    world.conditions.slow('node-1', STORE, 1000)
    const { socket } = attempt('node-1', false)
    await world.clock.advance(500)
    socket.reset()
    await world.clock.advance(10_000)
    assert.deepEqual(world.holdersOf('device'), ['node-0'])
  })

  for (const clean of [false, true])
    for (const delayedTo of [STORE, 'node-0'])
      for (const isCloseSeen of [true, false])
        it(`does not close the newer connection (clean: ${clean}, delayed to ${delayedTo}, close seen: ${isCloseSeen})`, async () => {
          world.conditions.block('node-1', delayedTo)
          const older = attempt('node-1', clean)
          await world.clock.advance(1200)
          if (isCloseSeen) older.socket.reset()
          const newer = attempt('node-0', clean)
          await world.clock.advance(200)
          world.conditions.unblock('node-1', delayedTo)
          await world.clock.advance(10_000)
          assert.deepEqual([newer.events, world.holdersOf('device')], [['connack'], ['node-0']])
        })
})
