import assert from 'node:assert/strict'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A will', () => {
  it('of a dead node’s client that has reconnected elsewhere does not wait for the leader’s scan of all sessions', async () => {
    const world = await ClusterWorld.start(1)
    const leader = brokerOf(world.node('node-0')).coordinator.leadership.leader ?? assert.fail('no leader')
    const [failing, other] = world.nodes.filter(({ nodeId }) => nodeId !== leader)
    assert.ok(failing && other)
    await world.subscribe('observer', other.nodeId, 'w/#')
    const device = await world.connect('device', failing.nodeId, { willDelaySeconds: 600 })

    // At this latency the scan takes minutes.
    world.conditions.slow(leader, STORE, 200)
    failing.shouldRestart = false
    failing.crash('killed by the test')
    device.dropConnection(false)
    // Clean Start ends the old session, which makes its will due.
    const returned = await world.connect('device', other.nodeId, { cleanStart: true })
    await advanceUntil(world, () => returned.isConnected)
    await world.clock.advance(30_000)

    assert.deepEqual(world.receivedBy('observer'), ['will:device:2'])
  })

  for (const previous of ['offline', 'connected']) {
    it(`survives its node after Clean Start has published the delayed will of the ${previous} session there`, async () => {
      const world = await ClusterWorld.start(1, { nodes: 2 })
      await world.subscribe('observer', 'node-1', 'w/#')
      const first = await world.connect('device', 'node-0', { willDelaySeconds: 600 })
      first.disableReconnect()
      if (previous === 'offline') first.dropConnection(false)
      await world.clock.advance(200)
      await world.connect('device', 'node-0', { cleanStart: true, willDelaySeconds: 0 })
      assert.deepEqual(world.receivedBy('observer'), ['will:device:2'])

      const failing = world.node('node-0')
      failing.shouldRestart = false
      failing.crash('killed by the test')
      await world.clock.advance(30_000)

      assert.deepEqual(world.receivedBy('observer'), ['will:device:2', 'will:device:3'])
    })
  }

  it('is published if Clean Start ends its session on the node to which the session is just migrating', async () => {
    const world = await ClusterWorld.start(1, { nodes: 2 })
    await world.subscribe('observer', 'node-1', 'w/#')
    const device = await world.connect('device', 'node-0', { willDelaySeconds: 600 })
    device.dropConnection(false)
    await world.clock.advance(200)

    // The CONNECT arrives during the claim that accepts an offered session.
    world.conditions.slow('node-1', STORE, 100)
    const { establisher } = brokerOf(world.node('node-1')).mqtt.sessions
    const claimed = establisher.claimUnattended('device', 3600, 'node-0')
    await world.connect('device', 'node-1', { cleanStart: true })
    await world.clock.advance(5000)

    assert.equal(await claimed, true)
    assert.deepEqual(world.receivedBy('observer'), ['will:device:2'])
  })
})
