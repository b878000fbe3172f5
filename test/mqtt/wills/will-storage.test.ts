import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import type { ClientProfile } from '../../../sim/clients/client-profile.ts'
import type { SimClient } from '../../../sim/clients/sim-client.ts'
import { STORE } from '../../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'
import { advanceUntil } from '../../regressions/support.ts'

const PERSISTENT = { willDelaySeconds: 0 }
const CLEAN = { ...PERSISTENT, cleanStart: true, expirySeconds: 0 }

describe('Wills in a replicated cluster:', () => {
  let world: ClusterWorld

  beforeEach(async () => {
    world = await ClusterWorld.start(2)
    await world.subscribe('watcher', 'node-0', 'w/+')
  })

  const willKeys = () => world.service.state.range('/grapevine/sim/wills/')
  const wills = () => world.receivedBy('watcher')

  async function connect(nodeId: string, profile: Partial<ClientProfile>): Promise<SimClient> {
    const client = await world.connect('device', nodeId, profile)
    client.disableReconnect()
    return client
  }

  function cutOffStore(): void {
    for (const { nodeId } of world.nodes) world.conditions.block(nodeId, STORE)
  }

  it('only a clean session keeps its will in etcd', async () => {
    await connect('node-1', PERSISTENT)
    assert.equal(willKeys().length, 0)
    await connect('node-1', CLEAN)
    assert.equal(willKeys().length, 1)
  })

  it('a persistent session disconnects and returns while etcd is down', async () => {
    const device = await connect('node-1', PERSISTENT)
    cutOffStore()
    await world.clock.advance(5000)
    device.dropConnection(false)
    assert.equal((await connect('node-1', PERSISTENT)).isConnected, true)
    assert.equal(wills().length, 1)
  })

  for (const [session, profile] of Object.entries({ clean: CLEAN, persistent: PERSISTENT })) {
    it(`a takeover that is refused because etcd has just failed leaves the ${session} session connected`, async () => {
      const device = await connect('node-1', profile)
      cutOffStore()
      const rival = await connect('node-1', CLEAN)
      await world.clock.advance(8000)
      assert.deepEqual([device.isConnected, rival.isConnected, wills()], [true, false, []])
    })
  }

  it('the replica keeps the unconfirmed will of a session that has ended', async () => {
    const host = world.node('node-1').broker?.replica?.at ?? assert.fail()
    const other = host === 'node-0' ? 'node-2' : 'node-0'
    await world.subscribe('remote', other, 'w/+')
    await connect('node-1', { willDelaySeconds: 600 })
    world.conditions.block('node-1', other)
    await connect(host, { cleanStart: true })
    world.node('node-1').shouldRestart = false
    world.node('node-1').loseMachine()
    world.conditions.unblock('node-1', other)
    await world.clock.advance(20_000)
    assert.equal(world.receivedBy('remote').length, 1)
  })

  it('a wave is paced, and the will of a returning client does not wait for its turn', async () => {
    const count = limits.willsInFlightMax + 20
    const devices = Array.from({ length: count }, (_, index) => world.client(`d${index}`, 'node-1', CLEAN))
    for (const device of devices) device.connect()
    await world.clock.advance(2000)
    const last = await connect('node-1', CLEAN)
    const { stats } = world.node('node-1').broker?.mqtt ?? assert.fail()
    world.conditions.slow('node-1', 'node-0', 600)
    for (const device of devices) device.dropConnection(false)
    await world.clock.advance(50)
    last.dropConnection(false)
    await world.clock.advance(50)
    assert.equal(stats.willsPublished, limits.willsInFlightMax)
    await connect('node-1', CLEAN)
    assert.equal(stats.willsPublished, limits.willsInFlightMax + 1)
    await advanceUntil(world, () => wills().length === count + 1, 500)
  })
})

describe('A Clean Start whose confirmation is delayed beyond its timeout', () => {
  it('does not end a session that has been resumed meanwhile', async () => {
    const world = await ClusterWorld.start(1)
    const first = await world.connect('device', 'node-1')
    first.dropConnection(false)
    world.conditions.slow('node-1', 'node-2', 300)
    const rival = await world.connect('device', 'node-2', { cleanStart: true })
    rival.disableReconnect()
    world.conditions.slow('node-2', 'node-1', 4700)
    await world.clock.advance(4400)
    const resumed = await world.connect('device', 'node-1')
    resumed.disableReconnect()
    await world.clock.advance(2000)
    assert.deepEqual([rival.isConnected, resumed.isConnected], [false, true])
  })
})
