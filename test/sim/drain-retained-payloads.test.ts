import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { RetainedStage } from './support/retained-stage.ts'

describe('A drain that an operator requests', function () {
  this.timeout(120_000)
  const topics = Array.from({ length: 20 }, (_, index) => `t/${index}`)
  const large = 'x'.repeat(5000)

  async function startWith(nodes: number, payload: string): Promise<RetainedStage> {
    const stage = await new RetainedStage({ nodes }).boot()
    for (const topic of topics) await stage.publish(nodes - 1, topic, payload)
    await stage.pass(limits.retainedRecentMs)
    for (const { broker } of stage.world.nodes)
      for (const topic of topics) broker?.retainedReplication.placement.cache.delete(topic)
    return stage
  }

  async function remove(stage: RetainedStage, node: number, timeoutMs: number): Promise<void> {
    const { control } = stage.broker(node)
    control.drain({ ratePerSecond: 100, isForced: false })
    await stage.until(() => control.drainStatus().state === 'drained', timeoutMs, 100)
    const drained = stage.world.node(`node-${node}`)
    drained.shouldRestart = false
    drained.restart()
    await stage.until(() => drained.broker === undefined, 10_000, 100)
  }

  it('loses no large retained payload if both of its holders are removed in a row', async () => {
    const stage = await startWith(4, large)
    for (const node of [3, 2]) await remove(stage, node, 60_000)
    for (const topic of topics) assert.equal((await stage.valueOn(0, topic))?.length, large.length, topic)
  })

  it('does not wait without large payloads, or without a node that could take them', async () => {
    await remove(await startWith(3, 'small'), 2, 1000)
    await remove(await startWith(2, large), 1, 1000)
  })
})
