import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { routingDefaults } from '../../core/routing-defaults.ts'
import { MemoryClient } from '../mqtt/support/memory-stream.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { InterestWorld, type InterestNode } from './interest-harness.ts'

const { batchIntervalMs } = routingDefaults

describe('subscriptions that are awaited one after another', () => {
  for (const mode of ['gossip', 'etcd'] as const) {
    it(`do not wait for batches in an idle cluster, whatever the filter (${mode})`, async () => {
      const world = await ClusterWorld.start(1, { mode })
      const client = new MemoryClient(4)
      world.nodes[0]?.broker?.accept(client.stream)
      client.send({ cmd: 'connect', clientId: 'application', protocolVersion: 4, clean: true, keepalive: 0 })
      const filters = Array.from({ length: 10 }, (_, i) => [`a/${i}`, `b/${i}/#`, `$share/g/c/${i}`]).flat()
      const left = [...filters]
      client.onReceived = () => {
        const topic = left.shift()
        if (topic === undefined) return
        world.clock.defer(() =>
          client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 1 }] }),
        )
      }
      await world.clock.advance((filters.length * batchIntervalMs) / 2)
      assert.equal(client.of('suback').length, filters.length)
    })
  }

  describe('in a cluster of twelve', () => {
    let world: InterestWorld
    let nodes: InterestNode[]
    let subscribedCount: number

    beforeEach(async () => {
      world = new InterestWorld()
      nodes = Array.from({ length: 12 }, (_, i) => world.join(`node-${i}`, i + 1))
      subscribedCount = 0
      await world.advance(100)
    })

    /** Starts a client that subscribes again as soon as its barrier has ended. */
    function keepSubscribing(nodeIndex: number): void {
      const node = nodes[nodeIndex] as InterestNode
      node.subscribe(`entity/${subscribedCount++}`)
      node.exchange.whenApplied('settled', limits.settledMs, () => keepSubscribing(nodeIndex))
    }

    it('stay as quick above the gossip rate, which they do not exceed', async () => {
      keepSubscribing(0)
      await world.advance(100)
      const belowRate = subscribedCount
      await world.advance(900)
      assert.ok(belowRate > 100 / batchIntervalMs + 2, `${belowRate} at first`)
      assert.ok(subscribedCount > 9 * belowRate, `${subscribedCount} after ${belowRate}`)
      const { deltasSent, deltasStreamed } = (nodes[0] as InterestNode).exchange.stats
      assert.ok(deltasStreamed > 0 && deltasSent < 2 * limits.gossipMessagesPerSecondMax)
    })

    for (const [where, nodeIndexes] of [
      ['one node', [0, 0, 0]],
      ['several nodes', [0, 1, 2]],
    ] as const) {
      it(`are batched if clients on ${where} subscribe concurrently`, async () => {
        for (const nodeIndex of nodeIndexes) keepSubscribing(nodeIndex)
        await world.advance(10 * batchIntervalMs)
        assert.ok(subscribedCount <= 12 * nodeIndexes.length, `${subscribedCount} subscriptions`)
      })
    }
  })
})
