import assert from 'node:assert/strict'
import type { ClientProfile } from '../../sim/clients/client-profile.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('The delayed will of a session whose migration has failed', () => {
  it('[MQTT-3.1.2-8] is published if Clean Start ends the session while it is still frozen', async () => {
    const world = await ClusterWorld.start(1)
    await world.subscribe('observer', 'node-1', 'w/#')
    const device = await world.connect('device', 'node-0', { willDelaySeconds: 600 })
    device.disableReconnect()

    // The owner can neither send the snapshot nor thaw the session.
    world.conditions.block('node-0', 'node-2')
    world.conditions.block('node-0', STORE)
    const refused = await world.connect('device', 'node-2')
    refused.disableReconnect()
    await advanceUntil(world, () => brokerOf(world.node('node-2')).mqtt.stats.connectsRefused > 0)
    world.conditions.unblock('node-0', 'node-2')
    const returned = await world.connect('device', 'node-2', { cleanStart: true })
    await advanceUntil(world, () => returned.isConnected)

    world.conditions.unblock('node-0', STORE)
    await world.clock.advance(10_000)
    assert.equal(world.receivedBy('observer').length, 1)
  })
})

describe('The delayed will of a frozen session whose replicated owner fails without a failover', () => {
  let world: ClusterWorld
  let replicaHost: string
  let claimant: string
  let third: string

  const departure = () => brokerOf(world.node('node-0')).mqtt.sessions.held.get('device')?.departure

  async function connect(nodeId: string, profile: Partial<ClientProfile> = {}): Promise<SimClient> {
    const client = await world.connect('device', nodeId, profile)
    await advanceUntil(world, () => client.isConnected)
    client.disableReconnect()
    return client
  }

  function setOwnerLinks(change: 'block' | 'unblock'): void {
    for (const site of [claimant, third, STORE]) {
      world.conditions[change]('node-0', site)
      world.conditions[change](site, 'node-0')
    }
  }

  function crash(nodeId: string): void {
    world.node(nodeId).shouldRestart = false
    world.node(nodeId).crash('killed by the test')
  }

  /** Returns when the owner has committed the freeze. It cannot read the record, and receives nothing more from the claimant. */
  async function beginMigration(isSnapshotSent: boolean): Promise<SimClient> {
    world.conditions.block('node-0', STORE)
    const client = world.client('device', claimant)
    client.connect()
    await advanceUntil(world, () => departure() !== undefined, 0.05)
    client.disableReconnect()
    world.conditions.block(claimant, 'node-0')
    if (!isSnapshotSent) world.conditions.block('node-0', claimant)
    await world.clock.advance(200)
    assert.equal(client.isConnected, isSnapshotSent)
    assert.equal(departure()?.isHandedOver, undefined)
    if (!isSnapshotSent) client.dropConnection(false)
    return client
  }

  function failOwner(failure: 'suspension' | 'restart'): void {
    crash(replicaHost)
    setOwnerLinks('block')
    if (failure === 'restart') crash('node-0')
  }

  async function returnOwner(): Promise<void> {
    // Some directions are blocked twice.
    setOwnerLinks('unblock')
    setOwnerLinks('unblock')
    for (const node of world.nodes) if (!node.isRunning) node.boot()
    await world.clock.advance(30_000)
    assert.equal(departure(), undefined)
  }

  beforeEach(async () => {
    world = await ClusterWorld.start(2, { nodes: 4 })
    ;[replicaHost = ''] = brokerOf(world.node('node-0')).coordinator.replication.records.inSyncHostsOf(
      'node-0',
    )
    ;[claimant = '', third = ''] = ['node-1', 'node-2', 'node-3'].filter(nodeId => nodeId !== replicaHost)
    await world.subscribe('observer', third, 'w/#')
    const device = await connect('node-0', { willDelaySeconds: 600 })
    device.dropConnection(false)
    await world.clock.advance(200)
  })

  for (const failure of ['suspension', 'restart'] as const) {
    it(`[MQTT-3.1.2-8] is published after a ${failure} if Clean Start has ended the session`, async () => {
      await beginMigration(false)
      failOwner(failure)
      await connect(claimant, { cleanStart: true })
      await returnOwner()
      assert.deepEqual(world.receivedBy('observer'), ['will:device:2'])
    })

    it(`[MQTT-3.1.3-9] stays cancelled after a ${failure} if only the confirmation of the migration was lost`, async () => {
      await beginMigration(true)
      failOwner(failure)
      await connect(third, { cleanStart: true })
      await returnOwner()
      assert.deepEqual(world.receivedBy('observer'), [])
    })
  }

  it('is published after a suspension even if the session that replaced it has ended too', async () => {
    await beginMigration(false)
    failOwner('suspension')
    const returned = await connect(claimant, { cleanStart: true, expirySeconds: 0 })
    returned.dropConnection(false)
    await world.clock.advance(5000)
    await returnOwner()
    assert.deepEqual(world.receivedBy('observer'), ['will:device:2'])
  })

  it('is published after a restart although the node that took the session has claimed it again', async () => {
    await beginMigration(false)
    failOwner('restart')
    ;(await connect(claimant, { cleanStart: true })).disconnect()
    crash(claimant)
    world.node(claimant).boot()
    await connect(claimant)
    await returnOwner()
    assert.deepEqual(world.receivedBy('observer'), ['will:device:2'])
  })

  it('is published after a restart even if the session that replaced it has ended too', async () => {
    await beginMigration(false)
    failOwner('restart')
    ;(await connect(claimant, { cleanStart: true, expirySeconds: 0 })).disconnect()
    await world.clock.advance(5000)
    await returnOwner()
    assert.deepEqual(world.receivedBy('observer'), ['will:device:2'])
  })

  it('stays cancelled if the session had migrated, and was taken from the owner as it returned there', async () => {
    await beginMigration(true)
    crash('node-0')
    setOwnerLinks('unblock')
    world.node('node-0').boot()
    await advanceUntil(world, () => world.node('node-0').isReady)
    assert.equal(departure()?.isHandedOver, undefined)

    // The owner's claim is applied, but it never learns that.
    const returning = world.client('device', 'node-0')
    returning.connect()
    const { arrivals } = brokerOf(world.node('node-0')).mqtt.sessions
    await advanceUntil(world, () => arrivals.isStaged('device'), 0.05)
    returning.disableReconnect()
    world.conditions.block(STORE, 'node-0')
    await world.clock.advance(200)
    failOwner('restart')
    await connect(third, { cleanStart: true })
    await returnOwner()
    assert.deepEqual(world.receivedBy('observer'), [])
  })
})
