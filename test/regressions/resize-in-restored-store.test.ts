import assert from 'node:assert/strict'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { Stage } from '../sim/support/queue-stage.ts'
import { connected, publish, stop } from '../sim/support/queue-state-scenes.ts'

describe('A queue whose last resize is missing from a restored coordination store', function () {
  this.timeout(60_000)

  async function declareAndBackUp(stage: Stage): Promise<void> {
    await stage.declare({ name: 'q', partitions: 2 })
    stage.world.backUpStore()
  }

  async function resizeAndPublish(stage: Stage, node: SimNode): Promise<void> {
    await stage.resize('q', 3)
    await stage.pass(12)
    await publish(stage, await connected(stage, 'p', node), 'q', 12)
  }

  async function consumedCount(stage: Stage, node: SimNode): Promise<number> {
    await stage.pass(20)
    stage.client('w', () => ({ reasonCode: 0, delayMs: 1 }), 'q').connect(node.nodeId)
    await stage.pass(3)
    return new Map(stage.got('w')).size
  }

  it('keeps its messages if it is resized before its declaration is repaired', async () => {
    const stage = await new Stage(1, 3).boot()
    const [node] = stage.world.nodes as [SimNode]
    await declareAndBackUp(stage)
    await resizeAndPublish(stage, node)
    stage.world.replaceStore('backup')
    assert.equal(await stage.resize('q', 4), 'resized')
    assert.equal(await consumedCount(stage, node), 12)
  })

  it('is not resized while the nodes that know the last resize are down', async () => {
    const stage = new Stage(1, 3)
    const [stale, ...others] = stage.world.nodes as [SimNode, SimNode, SimNode]
    await stage.boot(others)
    await declareAndBackUp(stage)
    // This node runs after the backup, so it detects the restore, but it misses the resize.
    await stage.boot([stale])
    stop(stale)
    await stage.pass(20)
    await resizeAndPublish(stage, others[0])
    for (const node of others) stop(node)
    stage.world.replaceStore('backup')
    await stage.boot([stale])
    const outcome = await stage.resize('q', 1).catch(String)
    await stage.boot(others)
    assert.equal(await consumedCount(stage, stale), 12)
    assert.match(String(outcome), /have not restored their queues/)
    assert.equal(await stage.resize('q', 1), 'resized')
  })
})
