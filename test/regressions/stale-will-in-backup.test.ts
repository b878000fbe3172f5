import assert from 'node:assert/strict'
import { statusOf } from '../../sim/checkers/device-status.ts'
import type { ClientProfile } from '../../sim/clients/client-profile.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil } from './support.ts'

const DEVICE = { willDelaySeconds: 0, statusTopic: 'status' }
const CLEAN = { ...DEVICE, cleanStart: true, expirySeconds: 0 }

describe('A will in a restored backup', () => {
  let world: ClusterWorld

  async function retainedStatuses(nodeId: string) {
    await world.subscribe('reader', nodeId, 'status', { cleanStart: true, expirySeconds: 0 })
    return world.receivedBy('reader').map(statusOf)
  }

  function crash(nodeId: string): void {
    world.node(nodeId).shouldRestart = false
    world.node(nodeId).crash('killed by the test')
  }

  /** Only the backup has the will of the device's first connection. The node of that connection has restarted since. */
  async function moveDeviceAfterBackup(profile: Partial<ClientProfile>): Promise<void> {
    const first = await world.connect('device', 'node-1', profile)
    first.disableReconnect()
    world.backUpStore()
    const second = await world.connect('device', 'node-2', profile)
    second.disableReconnect()
    await world.clock.advance(6000) // the first node is known to be alive after the second status
    crash('node-1')
    world.node('node-1').boot()
    await advanceUntil(world, () => world.node('node-1').isReady)
    await world.clock.advance(5000)
  }

  beforeEach(async () => {
    world = await ClusterWorld.start(1)
  })

  for (const [session, profile] of Object.entries({ clean: CLEAN, persistent: DEVICE })) {
    it(`does not replace the status from a later connection (${session} session)`, async () => {
      await moveDeviceAfterBackup(profile)
      world.node('node-2').stop() // a reclaim would delete the will
      world.replaceStore('backup')
      await world.clock.advance(9000)
      world.node('node-2').continue(false)
      await world.clock.advance(30_000)
      assert.deepEqual(await retainedStatuses('node-0'), ['online'])
    })

    it(`replaces the status from its own connection (${session} session)`, async () => {
      const device = await world.connect('device', 'node-1', profile)
      device.disableReconnect()
      world.backUpStore()
      await world.connect('other', 'node-2') // a node detects a restore only if it has seen a later revision
      crash('node-1')
      world.replaceStore('backup')
      await world.clock.advance(40_000)
      assert.deepEqual(await retainedStatuses('node-0'), ['offline'])
    })
  }

  it('does not replace the status from a later connection if a claim publishes it', async () => {
    await moveDeviceAfterBackup(CLEAN)
    world.node('node-2').stop()
    world.replaceStore('backup')
    await world.clock.advance(1000)
    const silent = await world.connect('device', 'node-0', { cleanStart: true, expirySeconds: 0 })
    await advanceUntil(world, () => silent.isConnected)
    await world.clock.advance(30_000)
    assert.deepEqual(await retainedStatuses('node-0'), ['online'])
  })
})
