import assert from 'node:assert/strict'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { defaults, Stage } from '../sim/support/queue-stage.ts'
import { featuresWithout } from '../support/peer-features.ts'

describe('A starting node with a configured queue', function () {
  this.timeout(60_000)

  const message = { topic: 'jobs/1', payload: new Uint8Array(1), qos: 1, retain: false } as const
  const checkOf = (node: SimNode) => node.broker?.readiness().find(({ name }) => name === 'queues')

  for (const partitions of [1, 3])
    it(`refuses admin publishes and is not ready until the queue stores them (${partitions} partitions)`, async () => {
      const stage = new Stage(1, 3, [{ ...defaults, name: 'jobs', filters: ['jobs/+'], partitions }])
      const outcomes: string[] = []
      for (const node of stage.world.nodes) node.boot()
      for (let round = 0; round < 400; round++) {
        for (const { broker, isReady } of stage.world.nodes)
          void broker?.messages
            .publish(message)
            .then(outcome => outcomes.push(`${String(outcome)} ${isReady}`))
        await stage.pass(0.01)
      }
      await stage.pass(1)
      assert.deepEqual(new Set(outcomes), new Set(['not-serving false', 'accepted true']))
      const stored = stage.world.nodes.flatMap(({ broker }) => broker?.features.queues.here() ?? [])
      assert.equal(
        stored.reduce((sum, { messages }) => sum + messages, 0),
        outcomes.filter(outcome => outcome === 'accepted true').length,
      )
    })

  it('serves after five seconds if the queue cannot be created, and reports it until it exists', async () => {
    const stage = new Stage(1, 2, [])
    const [node, older] = stage.world.nodes as [SimNode, SimNode]
    stage.world.mesh.features.set(older.nodeId, featuresWithout('partitions'))
    await stage.boot([older])
    Object.assign(stage.world, { queues: [{ ...defaults, name: 'jobs', partitions: 2 }] })
    node.boot()
    await stage.pass(4)
    assert.deepEqual([node.isReady, checkOf(node)?.detail], [false, 'waiting for jobs'])
    await stage.pass(4)
    assert.deepEqual([node.isReady, checkOf(node)?.warns], [true, true])
    assert.match(checkOf(node)?.detail ?? '', /not available.*: jobs$/)
    stage.world.mesh.features.delete(older.nodeId)
    older.crash('killed')
    await stage.pass(20)
    assert.deepEqual([node.isReady, checkOf(node)?.warns], [true, undefined])
  })
})
