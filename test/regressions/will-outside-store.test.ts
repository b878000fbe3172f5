import assert from 'node:assert/strict'
import type { ClientProfile } from '../../sim/clients/client-profile.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

const CLEAN = { cleanStart: true, expirySeconds: 0 }

describe('A will that does not fit in the coordination store', () => {
  let world: ClusterWorld

  const received = (): string[] => world.receivedBy('observer').map(payload => payload.trimEnd())

  async function start(replicationFactor: number): Promise<void> {
    world = await ClusterWorld.start(replicationFactor)
    await world.subscribe('observer', 'node-1', 'w/#')
  }

  async function connect(nodeId: string, profile: Partial<ClientProfile>): Promise<SimClient> {
    const client = await world.connect('device', nodeId, profile)
    await advanceUntil(world, () => client.isConnected)
    client.disableReconnect()
    return client
  }

  const connectWithWill = (profile: Partial<ClientProfile> = CLEAN): Promise<SimClient> =>
    connect('node-0', { willDelaySeconds: 0, willBytes: 65_535, ...profile })

  function crashOwner(): void {
    world.node('node-0').shouldRestart = false
    world.node('node-0').crash('killed by the test')
  }

  it('is published in full by the promoted replica', async () => {
    await start(2)
    await connectWithWill()
    crashOwner()
    await world.clock.advance(30_000)
    assert.deepEqual(world.receivedBy('observer'), ['will:device:2'.padEnd(65_535)])
  })

  it('precedes the messages of its client, which reconnects during the failover', async () => {
    await start(2)
    await connectWithWill()
    crashOwner()
    const returned = await connect('node-2', CLEAN)
    assert.deepEqual(received(), ['will:device:2'])
    returned.dropConnection(false)
    await world.clock.advance(70_000)
    assert.deepEqual(received(), ['will:device:2'])
    assert.equal(world.nodes.filter(({ broker }) => broker?.coordinator.duties.stats.leftOut).length, 0)
  })

  it('is published if its CONNECT has joined the claim of another', async () => {
    await start(2)
    world.conditions.slow('node-0', STORE, 300)
    ;(await world.connect('device', 'node-0', CLEAN)).disableReconnect()
    await connectWithWill()
    crashOwner()
    await world.clock.advance(30_000)
    assert.deepEqual(received(), ['will:device:3'])
  })

  it('is cancelled by DISCONNECT', async () => {
    await start(2)
    ;(await connectWithWill()).disconnect()
    await world.clock.advance(500)
    crashOwner()
    await world.clock.advance(30_000)
    assert.deepEqual(received(), [])
  })

  for (const [kind, profile] of Object.entries({ clean: CLEAN, persistent: {} })) {
    it(`is published when an unreplicated node restarts, although its ${kind} session was taken`, async () => {
      await start(1)
      await connectWithWill(profile)
      crashOwner()
      await world.clock.advance(20_000)
      await connect('node-2', CLEAN)
      world.node('node-0').boot()
      await world.clock.advance(10_000)
      assert.deepEqual(received(), ['will:device:2'])
    })
  }

  it('is published when an unreplicated node resumes after the leader has ended the session', async () => {
    await start(1)
    await connectWithWill()
    world.node('node-0').stop()
    await world.clock.advance(90_000)
    world.node('node-0').continue(false)
    await world.clock.advance(10_000)
    assert.deepEqual(received(), ['will:device:2'])
  })

  it('is refused by a node whose disk is full', async () => {
    await start(1)
    const { stats } = brokerOf(world.node('node-0')).mqtt
    world.capacityOf('node-0').level = 'low'
    const client = await world.connect('device', 'node-0', { ...CLEAN, willDelaySeconds: 0, willBytes: 5000 })
    assert.deepEqual([client.isConnected, stats.connectsRefused], [false, 1])
    assert.ok((await world.connect('other', 'node-0', { ...CLEAN, willDelaySeconds: 0 })).isConnected)
  })
})
