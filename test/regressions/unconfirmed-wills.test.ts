import assert from 'node:assert/strict'
import type { ClientProfile } from '../../sim/clients/client-profile.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

const IMMEDIATE = { willDelaySeconds: 0 }
const DELAYED = { willDelaySeconds: 600 }
const WILL = 'will:device:2'

describe('A will that its owner publishes', () => {
  let world: ClusterWorld

  beforeEach(async () => {
    world = await ClusterWorld.start(1)
    await world.subscribe('observer', 'node-1', 'w/#')
  })

  async function connect(nodeId: string, profile: Partial<ClientProfile>): Promise<SimClient> {
    const client = await world.connect('device', nodeId, profile)
    client.disableReconnect()
    return client
  }

  const timesReceived = (): number => world.receivedBy('observer').filter(payload => payload === WILL).length

  async function assertSurvivesOwner(): Promise<void> {
    assert.equal(timesReceived(), 0)
    world.node('node-0').shouldRestart = false
    world.node('node-0').crash('killed by the test')
    await advanceUntil(world, () => timesReceived() === 1, 500)
  }

  for (const expirySeconds of [0, 3600]) {
    it(`survives the owner while its forward is stuck, at a session expiry of ${expirySeconds} s`, async () => {
      const device = await connect('node-0', { ...IMMEDIATE, expirySeconds })
      world.conditions.block('node-0', 'node-1')
      device.dropConnection(false)
      await world.clock.advance(200)
      await assertSurvivesOwner()
    })
  }

  for (const [where, nodeId] of [
    ['the same', 'node-0'],
    ['another', 'node-2'],
  ] as const) {
    for (const cleanStart of [true, false]) {
      it(`survives the owner after a takeover ${cleanStart ? 'with' : 'without'} Clean Start on ${where} node`, async () => {
        await connect('node-0', cleanStart ? DELAYED : IMMEDIATE)
        world.conditions.block('node-0', 'node-1')
        const returned = await world.connect('device', nodeId, { ...DELAYED, cleanStart })
        await world.clock.advance(200)
        assert.equal(returned.isConnected, false, 'CONNACK overtook the will')
        await assertSurvivesOwner()
      })
    }
  }

  it('survives an owner that fails before the store has responded to the claim of a Clean Start', async () => {
    await connect('node-0', IMMEDIATE)
    world.conditions.block('node-0', 'node-1')
    world.conditions.slow(STORE, 'node-0', 400)
    const returned = await connect('node-0', { ...DELAYED, cleanStart: true })
    await world.clock.advance(100)
    assert.equal(returned.isConnected, false)
    await assertSurvivesOwner()
  })

  it('survives a new owner on which Clean Start ends the session during its migration', async () => {
    const device = await connect('node-2', DELAYED)
    device.dropConnection(false)
    await world.clock.advance(200)
    world.conditions.block('node-0', 'node-1')
    world.conditions.slow('node-0', STORE, 30)
    void brokerOf(world.node('node-0')).mqtt.sessions.establisher.claimUnattended('device', 3600, 'node-2')
    await connect('node-0', { cleanStart: true })
    await world.clock.advance(200)
    await assertSurvivesOwner()
  })

  it('survives a restart after its session has ended, although the client then tries to resume', async () => {
    await connect('node-0', DELAYED)
    world.conditions.block('node-0', 'node-1')
    await connect('node-0', { ...DELAYED, cleanStart: true })
    world.node('node-0').crash('killed by the test')
    await world.clock.advance(30_000)
    world.conditions.unblock('node-0', 'node-1')
    await advanceUntil(world, () => world.node('node-0').isReady, 500)
    await connect('node-0', {})
    await advanceUntil(world, () => timesReceived() === 1, 500)
  })

  it('is published again from the journal after a restart, if it is not in the store', async () => {
    const { coordinator } = brokerOf(world.node('node-0'))
    const device = await connect('node-0', IMMEDIATE)
    const session = brokerOf(world.node('node-0')).mqtt.sessions.held.get('device') ?? assert.fail()
    await coordinator.ownership.setWill('device', session.token, undefined)
    world.conditions.block('node-0', 'node-1')
    device.dropConnection(false)
    await world.clock.advance(200)
    world.node('node-0').crash('killed by the test')
    await world.clock.advance(30_000)
    world.conditions.unblock('node-0', 'node-1')
    await advanceUntil(world, () => timesReceived() === 1, 500)
  })

  it('delays a takeover only until its stuck forward is in the outbox', async () => {
    await connect('node-0', IMMEDIATE)
    const { stats } = brokerOf(world.node('node-0')).coordinator.ownership.claims
    const { storedWillBytes } = stats
    world.conditions.block('node-0', 'node-1')
    const returned = await connect('node-0', { ...IMMEDIATE, cleanStart: true })
    await world.clock.advance(1200)
    assert.equal(returned.isConnected, true)
    assert.equal(stats.storedWillBytes, storedWillBytes)
  })

  it('is not left to the leader when the owner stops', async () => {
    await connect('node-0', { ...IMMEDIATE, expirySeconds: 0 })
    void brokerOf(world.node('node-0')).stop()
    await world.clock.advance(20_000)
    assert.equal(timesReceived(), 1)
    for (const node of world.nodes.slice(1)) assert.equal(brokerOf(node).mqtt.stats.willsPublished, 0)
  })
})
