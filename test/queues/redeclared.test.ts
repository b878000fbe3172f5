import assert from 'node:assert/strict'
import { queueClientId } from '../../core/queues/queue-names.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { Stage } from '../sim/support/queue-stage.ts'
import { connected, publish, stop } from '../sim/support/queue-state-scenes.ts'

describe('A queue that a new node declares again after the coordination store was emptied', function () {
  this.timeout(60_000)

  for (const [before, resized, after, isBusy] of [
    [1, 3, 1],
    [2, 3, 2],
    [1, undefined, 2],
    [2, undefined, 1],
    [3, undefined, 2],
    [2, undefined, 3],
    [1, undefined, 1],
    [1, undefined, 1, true],
    [3, undefined, 2, true],
    [2, undefined, 3, true],
  ] as const)
    it(`keeps its messages (partitions: ${before}${resized === undefined ? '' : `, resized to ${resized}`}, declared again with ${after})${isBusy ? ' if the new node has the higher fencing tokens' : ''}`, async () => {
      const stage = new Stage(1, 3)
      const [fresh, ...old] = stage.world.nodes as [SimNode, SimNode, SimNode]
      await stage.boot(old)
      await stage.declare({ name: 'q', partitions: before })
      if (resized !== undefined) {
        await stage.resize('q', resized)
        await stage.pass(12)
      }
      await publish(stage, await connected(stage, 'old', old[0]), 'q', 12)
      for (const node of old) stop(node)
      stage.world.replaceStore('empty')
      await stage.boot([fresh])
      // Every write raises the store's revision, and with it the tokens of later claims.
      if (isBusy) await stage.declare({ name: 'other' })
      for (let count = isBusy ? 100 : 0; count > 0; count--)
        await stage.update('other', { ackTimeoutMs: 1000 + count })
      await stage.declare({ name: 'q', partitions: after })
      const publisher = await connected(stage, 'new', fresh)
      await publish(stage, publisher, 'q', 6)
      await stage.boot(old)
      await stage.pass(20)
      await publish(stage, await connected(stage, 'later', fresh), 'q', 12)
      stage.client('w', () => ({ reasonCode: 0, delayMs: 1 }), 'q').connect(fresh.nodeId)
      await stage.pass(3)
      const counts = Object.groupBy(new Map(stage.got('w')).keys(), payload => payload.split('-')[0] ?? '')
      assert.deepEqual([counts['old']?.length, counts['new']?.length, counts['later']?.length], [12, 6, 12])
      const stored = stage.world.nodes.map(
        ({ broker }) =>
          [...(broker?.mqtt.sessions.held.loaded.keys() ?? [])].filter(id =>
            id.startsWith(queueClientId('q')),
          ).length,
      )
      assert.equal(
        stored.reduce((sum, count) => sum + count),
        after,
      )
    })
})
