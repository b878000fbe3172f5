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

  describe('and whose node has no link to the owner', () => {
    beforeEach(async () => {
      world.conditions.block('node-0', 'node-1')
      world.conditions.block('node-1', 'node-0')
      await world.clock.advance(30_000)
    })

    const delays = [
      { delayed: 'its claim', from: 'node-1', to: STORE },
      { delayed: 'its request', from: STORE, to: 'node-0' },
    ]
    for (const clean of [false, true])
      for (const { delayed, from, to } of delays)
        it(`does not close the newer connection if the store delays ${delayed} (clean: ${clean})`, async () => {
          world.conditions.block(from, to)
          attempt('node-1', clean)
          await world.clock.advance(1200)
          const newer = attempt('node-0', false)
          await world.clock.advance(200)
          world.conditions.unblock(from, to)
          await world.clock.advance(10_000)
          assert.deepEqual([newer.events, world.holdersOf('device')], [['connack'], ['node-0']])
        })

    it('does not close the newer connection if the store delays the confirmation too', async () => {
      const resumed = attempt('node-0', false)
      await world.clock.advance(200)
      resumed.socket.reset()
      world.conditions.slow(STORE, 'node-0', 1500)
      attempt('node-1', false)
      await world.clock.advance(1200)
      const newer = attempt('node-0', false)
      await world.clock.advance(10_000)
      assert.deepEqual([newer.events, world.holdersOf('device')], [['connack'], ['node-0']])
    })

    it('does not close the newer connection if the store delays the claim of the relay node', async () => {
      world.conditions.block('node-2', STORE)
      attempt('node-1', false)
      await world.clock.advance(1200)
      const newer = attempt('node-0', false)
      await world.clock.advance(200)
      world.conditions.unblock('node-2', STORE)
      await world.clock.advance(10_000)
      assert.deepEqual([newer.events, world.holdersOf('device')], [['connack'], ['node-0']])
    })

    for (const clean of [false, true])
      it(`is not confused with a CONNECT that follows a recent connection (clean: ${clean})`, async () => {
        const older = attempt('node-0', false)
        await world.clock.advance(200)
        const newer = attempt('node-1', clean)
        await world.clock.advance(1000)
        assert.deepEqual([older.events.at(-1), newer.events], ['close', ['connack']])
      })
  })

  describe('or an offer of its offline session', () => {
    let isTaken: Promise<boolean>

    beforeEach(async () => {
      await world.clock.advance(200)
      world.conditions.block('node-1', STORE)
      const { coordinator } = world.node('node-0').broker ?? assert.fail()
      isTaken = coordinator.ownership.offer('device', 'node-1')
      await world.clock.advance(200)
    })

    it('does not close a connection that the client has opened since the offer', async () => {
      const returned = attempt('node-0', false)
      await world.clock.advance(200)
      world.conditions.unblock('node-1', STORE)
      await world.clock.advance(10_000)
      assert.deepEqual([returned.events, await isTaken], [['connack'], false])
    })

    it('does not keep a later CONNECT on the target from taking the session', async () => {
      attempt('node-0', false)
      await world.clock.advance(200)
      const latest = attempt('node-1', false)
      await world.clock.advance(200)
      world.conditions.unblock('node-1', STORE)
      await world.clock.advance(1000)
      assert.deepEqual([latest.events, await isTaken], [['connack'], true])
    })
  })
})
