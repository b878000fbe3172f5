import assert from 'node:assert/strict'
import { RetainedStage } from '../sim/support/retained-stage.ts'

describe('SUBACK on a node that resumes after a pause has cost it its lease and links', function () {
  this.timeout(60_000)
  let stage: RetainedStage

  /** Pauses node 1 until the others have dropped it, with a SUBSCRIBE waiting in its socket. Its links then return slowly. */
  async function resumeWithSubscribe() {
    stage = await new RetainedStage({ replicationFactor: 1 }).boot()
    const client = await stage.connect(1, 'c')
    const node = stage.world.node('node-1')
    node.stop()
    await stage.until(() => stage.broker(0).coordinator.members.length === 2, 20_000, 50)
    client.subscribe({ filter: 't', qos: 1, barrier: 'settled' })
    stage.world.conditions.slow('node-0', 'node-1', 150)
    await stage.pass(20)
    node.continue(false)
    return client
  }

  it('waits until the other nodes have the route', async () => {
    const client = await resumeWithSubscribe()
    await stage.until(() => client.isSubscribed, 5000)
    assert.deepEqual(stage.broker(0).parts.remoteIndex.match('t'), ['node-1'])
  })

  it('does not wait indefinitely for a node that stays unreachable', async () => {
    const client = await resumeWithSubscribe()
    stage.world.conditions.slow('node-0', 'node-1', 60_000)
    await stage.until(() => client.isSubscribed, 8000, 10)
  })
})
