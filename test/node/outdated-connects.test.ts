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

  it('does not close a newer connection that still waits for its session', async () => {
    const { sessions } = world.node('node-1').broker?.mqtt ?? assert.fail()
    const connect = sessions.establisher.connect.bind(sessions.establisher)
    // The first CONNECT is delayed, as by admission control or a slow authentication service.
    sessions.establisher.connect = request => {
      sessions.establisher.connect = connect
      world.clock.schedule(2100, () => connect(request))
    }
    attempt('node-1', false)
    await world.clock.advance(2000)
    world.conditions.slow('node-1', STORE, 300)
    const newer = attempt('node-1', false)
    await world.clock.advance(5000)
    assert.deepEqual(newer.events, ['connack'])
  })

  for (const clean of [false, true])
    it(`does not close the newer connection through a handoff (clean: ${clean})`, async () => {
      world.conditions.block('node-0', 'node-1')
      world.conditions.block('node-1', 'node-0')
      await world.clock.advance(30_000)
      world.conditions.block('node-1', STORE)
      attempt('node-1', clean)
      await world.clock.advance(1200)
      const newer = attempt('node-0', clean)
      await world.clock.advance(200)
      world.conditions.unblock('node-1', STORE)
      await world.clock.advance(10_000)
      assert.deepEqual([newer.events, world.holdersOf('device')], [['connack'], ['node-0']])
    })
})
