import assert from 'node:assert/strict'
import { ClusterWorld } from './support/cluster-world.ts'

describe('A node that has stopped replicating retained messages', () => {
  it('stores nothing from anti-entropy, because its store is about to close', async () => {
    const world = await ClusterWorld.start(1)
    world.node('node-0').broker?.retainedReplication.stop()
    const { retained } = world.node('node-1').broker?.mqtt ?? assert.fail()
    const message = {
      topic: 'light',
      payload: Buffer.from('on'),
      qos: 0,
      retain: true,
      publisher: '',
    } as const
    retained.publish({ ...message, properties: undefined, expiresAtMs: undefined })
    await world.clock.advance(60_000)
    const hasMessage = (nodeId: string): boolean =>
      world.node(nodeId).broker?.mqtt.retained.get('light') !== undefined
    assert.deepEqual(['node-0', 'node-2'].map(hasMessage), [false, true])
  })
})
