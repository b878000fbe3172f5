import assert from 'node:assert/strict'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { defaults } from '../sim/support/queue-stage.ts'
import { ClusterWorld } from './support/cluster-world.ts'

describe('Expired messages behind one that does not expire', function () {
  this.timeout(60_000)
  let world: ClusterWorld
  let publisher: SimClient

  async function publish(topic: string, count: number, expirySeconds?: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      assert.ok(publisher.publish(topic, 1, expirySeconds === undefined ? {} : { expirySeconds }))
      await world.clock.advance(20)
    }
  }

  const topicsOf = (clientId: string): string[] =>
    world.history.deliveries.filter(delivery => delivery.clientId === clientId).map(({ topic }) => topic)

  it('leave a session that has migrated', async () => {
    world = await ClusterWorld.start(1, { nodes: 2 })
    ;(await world.subscribe('car', 'node-0', 't/#')).disconnect()
    publisher = await world.connect('publisher', 'node-1')
    await publish('t/first', 1)
    await publish('t/stale', 100, 30)
    world.node('node-0').drain()
    await world.clock.advance(15_000)
    const queued = () => world.node('node-1').broker?.mqtt.sessions.held.get('car')?.queuedCount
    assert.equal(queued(), 101)
    await world.clock.advance(20_000)
    assert.equal(queued(), 1)
  })

  for (const restarts of [false, true])
    it(`leave a durable queue${restarts ? ' that was loaded from disk' : ''}`, async () => {
      const queue = { ...defaults, name: 'jobs', filters: ['t/#'], maxBytes: 1_000_000 }
      world = await ClusterWorld.start(1, { nodes: 1, queues: [queue] })
      const status = () => world.node('node-0').broker?.features.queues.here()[0] ?? assert.fail('no queue')
      publisher = await world.connect('publisher', 'node-0')
      await publish('t/first', 1)
      await publish('t/stale', 100, 20)
      if (restarts) world.node('node-0').crash('test')
      await world.clock.advance(25_000)
      assert.partialDeepStrictEqual(status(), { messages: 1, expired: 100, dropped: 0 })
      await world.subscribe('worker', 'node-0', '$queue/jobs')
      assert.deepEqual(topicsOf('worker'), ['t/first'])
    })

  for (const restarts of [false, true])
    it(`make room in the outbox for a node that is down${restarts ? ', also after a restart' : ''}`, async () => {
      world = await ClusterWorld.start(1, { nodes: 2, outboxMessagesMax: 50 })
      ;(await world.subscribe('car', 'node-1', 't/#')).disconnect()
      publisher = await world.connect('publisher', 'node-0')
      const down = world.node('node-1')
      down.shouldRestart = false
      down.crash('test')
      await world.clock.advance(20_000)
      await publish('t/first', 1)
      await publish('t/stale', 49, 20)
      if (restarts) world.node('node-0').crash('test')
      await world.clock.advance(40_000)
      await publish('t/live', 49)
      down.boot()
      await world.clock.advance(15_000)
      await world.connect('car', 'node-1')
      await world.clock.advance(2000)
      assert.deepEqual(topicsOf('car'), ['t/first', ...Array.from({ length: 49 }, () => 't/live')])
    })
})
