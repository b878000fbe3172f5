import assert from 'node:assert/strict'
import { statusOf } from '../../sim/checkers/device-status.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'

const SESSIONS = {
  'a clean session': { cleanStart: true, expirySeconds: 0, willDelaySeconds: 0 },
  'a persistent session': { willDelaySeconds: 0 },
  'a persistent session with a will delay': { willDelaySeconds: 5 },
}

for (const [name, profile] of Object.entries(SESSIONS))
  describe(`The connection of ${name} on a node that is cut off while the store is restored`, () => {
    let world: ClusterWorld

    const connectDevice = (): Promise<SimClient> =>
      world.connect('device', 'node-1', { ...profile, statusTopic: 'status' })
    const statuses = () => world.receivedBy('observer').map(statusOf)
    const connectionCount = (): number =>
      world.history.connections.filter(
        ({ clientId, reasonCode }) => clientId === 'device' && reasonCode === 0,
      ).length

    function setLinks(change: 'block' | 'unblock'): void {
      for (const otherId of ['node-0', 'node-2', STORE]) {
        world.conditions[change]('node-1', otherId)
        world.conditions[change](otherId, 'node-1')
      }
    }

    async function restoreDuringPartition(): Promise<void> {
      await world.connect('other', 'node-2') // a node detects a restore only if it has seen a later revision
      setLinks('block')
      world.replaceStore('backup')
      await world.clock.advance(40_000)
      setLinks('unblock')
      await world.clock.advance(60_000)
    }

    beforeEach(async () => {
      world = await ClusterWorld.start(1)
      await world.subscribe('observer', 'node-0', 'status')
    })

    it('is closed if the leader has published its will, so that the device reports its status again', async () => {
      await connectDevice()
      world.backUpStore()
      await restoreDuringPartition()
      await world.subscribe('reader', 'node-2', 'status')
      assert.deepEqual(statuses(), ['online', 'offline', 'online'])
      assert.deepEqual(world.receivedBy('reader').map(statusOf), ['online'])
      assert.equal(connectionCount(), 2)
      assert.deepEqual(
        world.service.state.range('').filter(({ key }) => key.includes('-wills/')),
        [],
      )
    })

    it('stays open if its will is missing only because the backup is older', async () => {
      world.backUpStore()
      await connectDevice()
      await restoreDuringPartition()
      assert.deepEqual(statuses(), ['online'])
      assert.equal(connectionCount(), 1)
    })
  })
