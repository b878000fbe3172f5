import assert from 'node:assert/strict'
import { ClusterWorld } from './support/cluster-world.ts'

const MESSAGES = 30

describe('A session with two shared subscriptions and an ordinary one for a topic', function () {
  this.timeout(120_000)

  for (const qos of [1, 2] as const) {
    it(`gets one copy for each of them during and after migrations (QoS ${qos})`, async () => {
      const world = await ClusterWorld.start(1)
      const consumer = world.client('consumer', 'node-0')
      consumer.subscribe({ filter: 'up', qos, barrier: 'all' })
      for (const group of ['billing', 'archive'])
        consumer.subscribe({ group, filter: 'up', qos, barrier: 'all' })
      consumer.connect()
      const device = await world.connect('device', 'node-2')
      for (const [index, nodeId] of ['node-1', 'node-2', 'node-0'].entries()) {
        consumer.disconnect()
        await world.clock.advance(100)
        consumer.connect(nodeId)
        for (let i = 0; i < MESSAGES; i++) {
          assert.ok(device.publish('up', qos))
          await world.clock.advance(3)
        }
        await world.clock.advance(3000)
        const copies = Map.groupBy(world.receivedBy('consumer'), payload => payload)
        assert.equal(copies.size, (index + 1) * MESSAGES)
        for (const [payload, { length }] of copies) assert.equal(length, 3, payload)
      }
    })
  }
})
