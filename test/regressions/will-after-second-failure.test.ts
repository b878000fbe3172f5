import assert from 'node:assert/strict'
import { statusOf } from '../../sim/checkers/device-status.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

for (const recovery of ['restart', 'failover'] as const)
  describe(`The will of a lost session, if its node fails again before publishing it (${recovery})`, () => {
    const profile = { willDelaySeconds: 20, statusTopic: 'status' }

    /** Returns the retained status after a Clean Start on another node, during which the device may publish a new one. */
    async function finalStatus(publishesStatus: boolean): Promise<unknown[]> {
      const world = await ClusterWorld.start(2)
      const owner = world.node('node-1')
      await world.subscribe('observer', 'node-0', 'status')
      const device = await world.connect('device', 'node-1', profile)
      device.disableReconnect()
      await world.clock.advance(3000)
      owner.shouldRestart = false
      owner.crash('killed by the test')
      world.replaceStore('empty') // prevents a failover
      await world.clock.advance(15_000)
      const returned = await world.connect('device', 'node-2', {
        cleanStart: true,
        ...(publishesStatus && profile),
      })
      await advanceUntil(world, () => returned.isConnected)

      // The owner waits for this peer before it serves.
      world.conditions.block('node-0', 'node-1')
      owner.boot()
      await advanceUntil(world, () => owner.broker?.mqtt.sessions.wills.isUnsettled('device') === true)
      await world.clock.advance(4000)
      assert.equal(brokerOf(owner).mqtt.sessions.isServing, false)
      if (recovery === 'failover') owner.loseMachine()
      else owner.crash('killed by the test')
      world.conditions.unblock('node-0', 'node-1')
      if (recovery === 'restart') owner.boot()

      await world.clock.advance(60_000)
      await world.subscribe('reader', 'node-0', 'status')
      const statuses = world.receivedBy('reader').map(statusOf)
      assert.deepEqual(world.receivedBy('observer').map(statusOf).slice(-1), statuses)
      return statuses
    }

    it('does not replace the status of a later connection', async () => {
      assert.deepEqual(await finalStatus(true), ['online'])
    })

    it('replaces the status of its own connection', async () => {
      assert.deepEqual(await finalStatus(false), ['offline'])
    })
  })
