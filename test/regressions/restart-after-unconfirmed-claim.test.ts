import assert from 'node:assert/strict'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

const RECORD_KEY = coordinationKeys('sim').session('device')

describe('A frozen session whose owner crashes while claiming it again', () => {
  /** Returns after the crash. The record names node-0 under a token that it has never seen. */
  async function crashDuringClaim(world: ClusterWorld): Promise<void> {
    const owner = world.node('node-0')
    const device = await world.subscribe('device', 'node-0', 't')
    device.disableReconnect()
    device.dropConnection(false)
    const publisher = await world.connect('publisher', 'node-1')
    publisher.publish('t', 1)
    await world.clock.advance(200)

    const isFrozen = () => brokerOf(owner).mqtt.sessions.held.get('device')?.departure !== undefined
    const elsewhere = world.client('device', 'node-2')
    elsewhere.connect()
    await advanceUntil(world, isFrozen, 0.05)
    world.conditions.block('node-2', STORE)
    elsewhere.disableReconnect()
    elsewhere.dropConnection(false)
    await world.clock.advance(200) // commits the freeze

    const revision = () => world.service.state.get(RECORD_KEY)?.modRevision ?? assert.fail('no record')
    const before = revision()
    const back = world.client('device', 'node-0')
    back.connect()
    await advanceUntil(world, () => revision() > before, 0.05)
    assert.ok(isFrozen())
    back.disableReconnect()
    owner.shouldRestart = false
    owner.crash('killed by the test')
    world.conditions.unblock('node-2', STORE)
  }

  for (const [nodeId, recovery] of [
    ['node-0', 'restart'],
    ['node-1', 'restart'],
    ['node-1', 'failover'],
  ] as const)
    it(`resumes with its queue on ${nodeId} after a ${recovery}`, async () => {
      const world = await ClusterWorld.start(recovery === 'failover' ? 2 : 1)
      await crashDuringClaim(world)
      if (recovery === 'restart') world.node('node-0').boot()
      await world.clock.advance(30_000)

      await world.connect('device', nodeId)
      await world.clock.advance(10_000)
      assert.equal(world.history.connections.at(-1)?.sessionPresent, true)
      assert.equal(world.receivedBy('device').length, 1)
    })
})
