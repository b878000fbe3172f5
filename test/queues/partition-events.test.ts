import assert from 'node:assert/strict'
import { queueClientId } from '../../core/queues/queue-names.ts'
import { Stage } from '../sim/support/queue-stage.ts'

describe('a deleted queue', () => {
  it('adds nothing to the client history, although its partition is a session that ends', async () => {
    const stage = new Stage(1, 1)
    for (const node of stage.world.nodes) node.boot()
    await stage.pass(3)
    const name = await stage.declare()
    const broker = stage.ownerOf(name).broker ?? assert.fail()
    await stage.delete(name)
    await stage.pass(3)
    assert.equal(stage.statusOf(name), undefined)
    assert.deepEqual(broker.parts.history.historyOf(queueClientId(name)), [])
  })
})
