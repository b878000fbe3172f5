import assert from 'node:assert/strict'
import type { QueueScene, SceneResult } from '../sim/support/queue-scenes.ts'
import type { Disruption } from '../sim/support/queue-state-scenes.ts'
import { simulate } from '../sim/support/test-simulations.ts'

const play = <Scene extends QueueScene>(
  scene: Scene,
  disruption: Disruption = 'restart',
): Promise<SceneResult<Scene>> => simulate<SceneResult<Scene>>({ kind: 'queue-scene', scene, disruption })

const range = (from: number, to: number): number[] =>
  Array.from({ length: to - from + 1 }, (_, i) => from + i)

describe('an update of a durable queue on simulated nodes', function () {
  this.timeout(120_000)

  for (const disruption of ['restart', 'migration', 'failover'] as const)
    it(`keeps the backlog and applies the new filters, before and after a ${disruption}`, async () => {
      const { got } = await play('filters are replaced', disruption)
      assert.deepEqual(
        got.toSorted((a, b) => a - b),
        [...range(1, 1200), ...range(1211, 1220), ...range(1231, 1240)],
      )
    })

  it('lowers and raises the in-flight limit of a connected consumer across partitions', async () => {
    assert.deepEqual(await play('inflightMax changes under a consumer of three partitions'), { held: [2, 5] })
  })

  it('sends messages that await dead-lettering to the new dead-letter queue, or retries them if deadLetters is removed', async () => {
    const { retried, ...counts } = await play('the dead-letter queue is replaced or removed')
    assert.deepEqual(counts, { parked: 2, left: 0, dead: 1 })
    assert.deepEqual(
      retried.map(([, attempt]) => attempt),
      [1, 2],
    )
  })

  it('survives a coordination store that is restored from an older backup, or emptied', async () => {
    const updated = [2 ** 31, 2 ** 31, 2 ** 31]
    assert.deepEqual(await play('the coordination store loses an update'), {
      restored: updated,
      emptied: updated,
    })
  })

  it('is refused, and loses no message, if it redeclares a queue with an offline owner in an emptied coordination store', async () => {
    const { outcome, left } = await play('a queue is declared before its owner returns')
    assert.equal(left, 5)
    assert.match(outcome, /have not restored their queues in it yet: node-[12], node-[12];/)
  })

  it('does not overwrite a concurrent update of another option', async () => {
    const { outcomes, known } = await play('three nodes update a queue at once')
    assert.deepEqual(outcomes, ['updated', 'updated', 'updated'])
    for (const options of known) assert.deepEqual(options, [7000, 7, 7])
  })
})
