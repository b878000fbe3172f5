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

  it('exempts and counts the will of a clean session that lost both its node and its store', async () => {
    const world = await ClusterWorld.start(1, { nodes: 2, replicationFactor: 1 })
    const { clock, history, erasedWills } = world
    await world.subscribe('will-watch', 'node-0', 'w/+')
    await world.connect('device', 'node-1', { cleanStart: true, expirySeconds: 0, willDelaySeconds: 0 })
    world.node('node-1').crash('killed')
    world.replaceStore('empty')
    await clock.advance(10_000)
    const outcome = { ...new OutcomeBuilder().outcome, history, endMs: clock.now() }

    const exemptions: string[] = []
    assert.equal(willsFire(outcome).length, 1)
    assert.equal(willsFire({ ...outcome, erasedWills }, name => exemptions.push(name)).length, 0)
    assert.deepEqual(exemptions, ['erased-will'])
  })
})
