import assert from 'node:assert/strict'
import { mock } from 'node:test'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { defaults, Stage } from '../sim/support/queue-stage.ts'
import { BrokerQueues } from '../../src/queues/broker-queues.ts'
import { QueueRecords } from '../../src/queues/queue-records.ts'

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

  describe('that is new to a running cluster', () => {
    /** Returns when the starting node is ready. The routes of the queue's owner take `delayMs` to reach the third node. */
    async function start(delayMs: number) {
      const stage = new Stage(1, 3, [])
      const [starting, owner, third] = stage.world.nodes as [SimNode, SimNode, SimNode]
      await stage.boot([owner, third])
      Object.assign(stage.world, { queues: [{ ...defaults, name: 'a', filters: ['jobs/+'] }] })
      stage.world.conditions.slow(owner.nodeId, third.nodeId, delayMs)
      starting.boot()
      let waitedMs = 0
      for (; !starting.isReady && waitedMs < 10_000; waitedMs += 10) await stage.pass(0.01)
      assert.equal(stage.ownerOf('a').nodeId, owner.nodeId)
      return { stage, third, waitedMs }
    }

    it('is ready as soon as the queue stores the messages of every node', async () => {
      const { stage, third, waitedMs } = await start(1500)
      void third.broker?.messages.publish(message)
      await stage.pass(3)
      assert.equal(stage.statusOf('a')?.messages, 1)
      assert.ok(waitedMs < 3000, `waited ${waitedMs} ms`)
    })

    it('serves after five seconds without the confirmation', async () => {
      assert.ok((await start(20_000)).waitedMs < 7000)
    })
  })

  it('serves after five seconds if the queue cannot be created, and reports it until it exists', async () => {
    const stage = new Stage(1, 2, [])
    const [node, other] = stage.world.nodes as [SimNode, SimNode]
    await stage.boot([other])
    Object.assign(stage.world, { queues: [{ ...defaults, name: 'jobs', partitions: 2 }] })
    const declare = mock.method(QueueRecords.prototype, 'declare', () => Promise.reject(new Error('refused')))
    try {
      node.boot()
      await stage.pass(4)
      assert.deepEqual([node.isReady, checkOf(node)?.detail], [false, 'waiting for jobs'])
      await stage.pass(4)
      assert.deepEqual([node.isReady, checkOf(node)?.warns], [true, true])
      assert.match(checkOf(node)?.detail ?? '', /not available.*: jobs$/)
    } finally {
      declare.mock.restore()
    }
    await stage.pass(20)
    assert.deepEqual([node.isReady, checkOf(node)?.warns], [true, undefined])
  })

  describe('that is still unavailable after five seconds', () => {
    let stage: Stage
    let node: SimNode

    beforeEach(async () => {
      stage = new Stage(1, 2, [])
      node = stage.world.nodes[0] as SimNode
      await stage.boot(stage.world.nodes.slice(1))
      Object.assign(stage.world, { queues: [{ ...defaults, name: 'jobs', filters: ['jobs/+'] }] })
    })

    afterEach(() => mock.restoreAll())

    async function isAccepted(topic: string): Promise<boolean> {
      const outcome = node.broker?.messages.publish({ ...message, topic })
      await stage.pass(1)
      return (await outcome) === 'accepted'
    }

    it('refuses only the messages that the queue would miss, until it exists', async () => {
      mock.method(QueueRecords.prototype, 'declare', () => Promise.reject(new Error('refused')))
      node.boot()
      await stage.pass(8)
      assert.deepEqual([await isAccepted('jobs/1'), await isAccepted('other')], [false, true])
      mock.restoreAll()
      await stage.pass(20)
      assert.deepEqual([await isAccepted('jobs/1'), stage.statusOf('jobs')?.messages], [true, 1])
    })

    it('accepts them again when an operator deletes the queue', async () => {
      mock.method(BrokerQueues.prototype, 'isRouted', () => Promise.resolve(false))
      node.boot()
      await stage.pass(8)
      assert.equal(await isAccepted('jobs/1'), false)
      void node.broker?.features.queues.delete('jobs')
      await stage.pass(3)
      assert.equal(await isAccepted('jobs/1'), true)
    })
  })
})
