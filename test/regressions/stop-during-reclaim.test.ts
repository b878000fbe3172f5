import assert from 'node:assert/strict'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A node that stops before it has reclaimed its sessions in a replaced store', () => {
  let world: ClusterWorld

  beforeEach(async () => {
    world = await ClusterWorld.start(2)
    const node = world.node('node-0')
    await world.subscribe('observer', 'node-1', 'w/#')
    const device = await world.connect('device', 'node-0', { willDelaySeconds: 0, expirySeconds: 0 })
    device.disableReconnect()
    world.replaceStore('empty')
    const { epoch } = brokerOf(node).coordinator
    await advanceUntil(world, () => epoch.isSettling(0), 0.1)
    world.conditions.block('node-0', STORE)
    node.shouldRestart = false
    // A drain ends at once if no other member has registered again, so the test omits it.
    void brokerOf(node)
      .stop()
      .then(() => node.crash('graceful shutdown'))
  })

  it('keeps the will of a clean session if the store is slow', async () => {
    await world.clock.advance(500)
    world.conditions.unblock('node-0', STORE)
    await world.clock.advance(40_000)
    assert.equal(world.node('node-0').isRunning, false)
    assert.deepEqual(world.receivedBy('observer'), ['will:device:2'])
  })

  it('stops although the store stays unreachable', async () => {
    await world.clock.advance(20_000)
    assert.equal(world.node('node-0').isRunning, false)
  })
})
