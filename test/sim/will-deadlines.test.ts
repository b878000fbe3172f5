import assert from 'node:assert/strict'
import { afterWillDeadlines } from '../../sim/chaos/chaos-run.ts'
import { willsFire } from '../../sim/checkers/wills.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { OutcomeBuilder } from './support/outcome-builder.ts'

describe('A chaos run that settles before the deadline of a will', () => {
  for (const isLost of [true, false]) {
    it(
      isLost ? 'reports the will if it never arrives' : 'accepts the will if it arrives in time',
      async () => {
        const world = await ClusterWorld.start(1, { nodes: 1 })
        const { clock, history } = world
        await world.subscribe('will-watch', 'node-0', 'w/+')
        const device = await world.connect('device', 'node-0', { willDelaySeconds: 3 })
        device.dropConnection(false)
        if (isLost) world.node('node-0').stop()

        const { outcome } = new OutcomeBuilder()
        const final = await afterWillDeadlines(world, () => ({ ...outcome, history, endMs: clock.now() }))

        assert.equal(willsFire(final).length, isLost ? 1 : 0)
        assert.equal(world.receivedBy('will-watch').length, isLost ? 0 : 1)
      },
    )
  }
})
