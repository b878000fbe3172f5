import assert from 'node:assert/strict'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil } from './support.ts'

describe('A restore of etcd that later revisions have hidden from a starting node', () => {
  let world: ClusterWorld

  beforeEach(async () => {
    world = await ClusterWorld.start(1)
  })

  /** Kills all nodes, restores the backup and starts node-2. */
  async function startAloneInRestoredStore(): Promise<void> {
    for (const node of world.nodes) {
      node.shouldRestart = false
      node.crash('killed by the test')
    }
    world.replaceStore('backup')
    world.node('node-2').boot()
    await advanceUntil(world, () => world.node('node-2').isReady)
  }

  /** node-2 has seen nothing since the backup. It starts first, and takes the store beyond every revision that the others remember. */
  async function restoreDuringShutdown(): Promise<void> {
    const { revision } = world.service.state
    await startAloneInRestoredStore()
    for (let i = 0; world.service.state.revision <= revision; i++)
      await world.connect(`newcomer-${i}`, 'node-2')
    assert.equal(world.node('node-2').broker?.coordinator.epoch.current, 1)
    for (const nodeId of ['node-1', 'node-0']) world.node(nodeId).boot()
    await world.clock.advance(20_000)
  }

  async function assertResumes(clientId: string): Promise<void> {
    const client = await world.connect(clientId, 'node-2')
    await advanceUntil(world, () => client.isConnected)
    assert.equal(world.history.connections.at(-1)?.sessionPresent, true)
  }

  it('loses no session that was created after the backup', async () => {
    world.backUpStore()
    const device = await world.subscribe('device', 'node-1', 't')
    device.disconnect()
    await world.clock.advance(1000)
    await restoreDuringShutdown()
    await assertResumes('device')
  })

  it('loses no session that migrated just before the shutdown', async () => {
    const device = await world.subscribe('device', 'node-0', 't')
    device.disconnect()
    await world.clock.advance(2000)
    world.backUpStore()
    const moved = await world.connect('device', 'node-1')
    moved.disconnect()
    await world.clock.advance(500)
    assert.deepEqual(world.holdersOf('device'), ['node-1'])
    await restoreDuringShutdown()
    await assertResumes('device')
  })

  for (const cleanStart of [false, true])
    it(`is detected by a node that only handed a session over after the backup (Clean Start ${cleanStart})`, async () => {
      const device = await world.subscribe('device', 'node-2', 't')
      device.disconnect()
      await world.clock.advance(2000)
      world.backUpStore()
      const moved = await world.connect('device', 'node-1', { cleanStart })
      moved.disconnect()
      await world.clock.advance(2000)
      assert.deepEqual(world.holdersOf('device'), ['node-1'])
      await startAloneInRestoredStore()
      const returning = await world.connect('device', 'node-2')
      assert.equal(returning.isConnected, false)
      for (const nodeId of ['node-1', 'node-0']) world.node(nodeId).boot()
      await advanceUntil(world, () => returning.isConnected)
      assert.equal(world.history.connections.at(-1)?.sessionPresent, true)
    })

  it('is not assumed after an ordinary shutdown, and a returning client causes no write', async () => {
    const device = await world.connect('device', 'node-1')
    device.disconnect()
    await world.clock.advance(2000)
    const key = coordinationKeys(world.cluster).lastClaim('node-1')
    const written = world.service.state.get(key)
    assert.notEqual(written, undefined)
    await world.connect('device', 'node-1')
    await world.clock.advance(2000)
    assert.deepEqual(world.service.state.get(key), written)

    for (const node of world.nodes) node.crash('killed by the test')
    await world.clock.advance(10_000)
    for (const { broker } of world.nodes) assert.equal(broker?.coordinator.epoch.current, 1)
  })
})
