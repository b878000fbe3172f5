import assert from 'node:assert/strict'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { Stage } from '../sim/support/queue-stage.ts'
import { connected, publish } from '../sim/support/queue-state-scenes.ts'

describe('A consumer that stays connected', function () {
  this.timeout(60_000)

  const disruptions: Record<string, (owner: SimNode, home: SimNode, stage: Stage) => unknown> = {
    'the link to its queue drops': async (owner, home, { world }) => {
      world.conditions.block(owner.nodeId, home.nodeId)
      await world.clock.advance(20_000)
      world.conditions.unblock(owner.nodeId, home.nodeId)
    },
    'its queue migrates': owner => owner.drain(),
    'the owner of its queue restarts': owner => owner.crash('killed'),
  }

  for (const [name, disrupt] of Object.entries(disruptions))
    for (const partitions of [1, 2])
      it(`never holds more than inflightMax messages when ${name} (${partitions} partitions)`, async () => {
        const stage = await new Stage(1).boot()
        const queue = await stage.declare({ inflightMax: 2, ackTimeoutMs: 60_000, partitions })
        const owner = stage.ownerOf(queue)
        const home = stage.otherThan(owner)
        await publish(stage, await connected(stage, 'p', home), queue, 12)
        let delayMs = 35_000
        stage.client('w', () => ({ reasonCode: 0, delayMs }), queue).connect(home.nodeId)
        await stage.pass(1)
        assert.equal(stage.got('w').length, 2)
        delayMs = 100
        await disrupt(owner, home, stage)
        await stage.pass(45)
        assert.equal(stage.peakHeld('w'), 2)
        const payloads = stage.got('w').map(([payload]) => payload)
        assert.equal(new Set(payloads).size, 12)
      })
})
