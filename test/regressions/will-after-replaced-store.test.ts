import assert from 'node:assert/strict'
import { statusOf } from '../../sim/checkers/device-status.ts'
import type { ClientProfile } from '../../sim/clients/client-profile.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil } from './support.ts'

/** Returns a replicated cluster in which node-1 is down. Only its journal and its replica have the will of `device`. */
async function startWithFailedOwner(filter: string, profile: Partial<ClientProfile>): Promise<ClusterWorld> {
  const world = await ClusterWorld.start(2)
  await world.subscribe('observer', 'node-0', filter)
  world.backUpStore()
  const device = await world.connect('device', 'node-1', profile)
  device.disableReconnect()
  await world.connect('other', 'node-2') // a node detects a restore only if it has seen a later revision
  world.node('node-1').shouldRestart = false
  world.node('node-1').crash('killed by the test')
  return world
}

describe('The will of a replicated node that was down while the store was replaced', () => {
  for (const by of ['backup', 'empty'] as const)
    it(`is published on its return if Clean Start has ended the session (${by} store)`, async () => {
      const world = await startWithFailedOwner('w/#', { willDelaySeconds: 20 })
      world.replaceStore(by)
      await world.clock.advance(15_000)
      const returned = await world.connect('device', 'node-2', { cleanStart: true })
      await advanceUntil(world, () => returned.isConnected)
      assert.deepEqual(world.receivedBy('observer'), [])

      world.node('node-1').boot()
      await world.clock.advance(20_000)
      assert.deepEqual(world.receivedBy('observer'), ['will:device:2'])
    })

  it('does not mark a device offline that has resumed in a failover of which the store has no record', async () => {
    const profile = { willDelaySeconds: 20, statusTopic: 'status' }
    const world = await startWithFailedOwner('status', profile)
    const returned = await world.connect('device', 'node-2', profile)
    await advanceUntil(world, () => returned.isConnected)
    await world.clock.advance(10_000)
    world.replaceStore('backup')
    await world.clock.advance(5000)

    world.node('node-1').boot()
    await advanceUntil(world, () => world.node('node-1').isReady)
    await world.clock.advance(5000)
    await world.subscribe('reader', 'node-1', 'status')
    assert.deepEqual(world.receivedBy('observer').map(statusOf), ['online', 'online'])
    assert.deepEqual(world.receivedBy('reader').map(statusOf), ['online'])
  })
})
