import assert from 'node:assert/strict'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { Stage } from '../sim/support/queue-stage.ts'
import { connected, publish, read } from '../sim/support/queue-state-scenes.ts'

describe('A stream reader whose node learns of a resize late', function () {
  this.timeout(60_000)

  it('skips nothing when it resumes from its last offset', async () => {
    const stage = await new Stage(1, 3).boot()
    const [first, , late] = stage.world.nodes as [SimNode, SimNode, SimNode]
    // The late node could not create a partition, so the queue must be one that prefers the other two.
    let queue = ''
    for (
      let number = 0;
      queue === '' || late.broker?.features.queues.here().some(({ name }) => name === queue);
      number++
    )
      queue = await stage.declare({ name: `log-${number}`, partitions: 2 })
    const [early, local] = [await connected(stage, 'early', first), await connected(stage, 'local', late)]
    const got = read(late, queue)
    late.setWatching(false)
    await stage.resize(queue, 1)
    await stage.pass(5)
    await publish(stage, early, queue, 5)
    await publish(stage, local, queue, 1)
    await stage.pass(2)
    const before = [...got]
    assert.equal(before.at(-1)?.payload, 'local-1')
    late.setWatching(true)
    await stage.pass(5)
    await publish(stage, early, queue, 4)
    const resumed = read(first, queue, before.at(-1)?.offsetUs)
    await stage.pass(3)
    assert.equal(new Set([...before, ...resumed].map(({ payload }) => payload)).size, 10)
    const inNewPartitions = stage.world.nodes
      .flatMap(({ broker }) => broker?.features.queues.here() ?? [])
      .filter(({ name, partition }) => name === queue && partition?.startsWith('1.') === true)
    assert.equal(
      inNewPartitions.reduce((sum, { messages }) => sum + messages, 0),
      4,
    )
  })
})
