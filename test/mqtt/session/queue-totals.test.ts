import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import { BACKPRESSURE_TIMEOUT_MS } from '../../../src/mqtt/session/slow-subscribers.ts'
import type { MqttBroker } from '../../../src/mqtt/mqtt-broker.ts'
import { MigrationCluster, textsOf, type MigrationNode } from '../../support/migration-cluster.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

/** Asserts that the running totals equal a scan of the session queues. Returns the number of messages. */
function checkedTotal({ sessions, stats }: MqttBroker): number {
  const all = [...sessions.held.values()]
  assert.deepEqual(stats.queued, {
    messages: all.reduce((sum, { queuedCount }) => sum + queuedCount, 0),
    bytes: all.reduce((sum, { queue }) => sum + queue.byteCount, 0),
    inflightBytes: all.reduce((sum, { queue }) => sum + queue.inflightBytes, 0),
  })
  return stats.queued.messages
}

describe("the totals of a node's session queues", () => {
  const kept = { clean: false, properties: { sessionExpiryInterval: 60 } }
  let harness: MqttHarness

  async function publish(qos: 1 | 2, count: number): Promise<void> {
    const publisher = await harness.connect('p')
    for (let messageId = 1; messageId <= count; messageId++) {
      const message = {
        topic: 'a',
        payload: 'x'.repeat(messageId),
        qos,
        dup: false,
        retain: false,
        messageId,
      }
      publisher.send({ cmd: 'publish', ...message })
    }
    await harness.settle()
    if (qos === 2)
      for (let messageId = 1; messageId <= count; messageId++) publisher.send({ cmd: 'pubrel', messageId })
    await harness.settle()
  }

  beforeEach(() => {
    harness = new MqttHarness({ inflightMax: 2, queueMessagesMax: 5 })
  })

  it('exclude dropped messages, and decrease when a message is acknowledged or its session ends', async () => {
    const slow = await harness.connect('slow', kept)
    await harness.subscribe(slow, 'a', 1)
    await publish(1, 8)
    await harness.clock.advance(BACKPRESSURE_TIMEOUT_MS)
    assert.equal(checkedTotal(harness.broker), 6) // queueMessagesMax, plus the message that triggered backpressure
    assert.equal(harness.broker.stats.droppedQueueFull, 2)
    for (const { messageId } of slow.of('publish')) slow.send({ cmd: 'puback', messageId: messageId ?? 0 })
    await harness.settle()
    assert.equal(checkedTotal(harness.broker), 4)
    slow.vanish()
    await harness.settle()
    assert.equal(checkedTotal(harness.broker), 4)
    await harness.connect('slow', { clean: true })
    assert.equal(checkedTotal(harness.broker), 0)
  })

  it('count a QoS 2 message until PUBCOMP, its bytes until PUBREC', async () => {
    const client = await harness.connect('s', kept)
    await harness.subscribe(client, 'a', 2)
    await publish(2, 1)
    assert.equal(checkedTotal(harness.broker), 1)
    const messageId = client.of('publish')[0]?.messageId ?? assert.fail()
    client.send({ cmd: 'pubrec', messageId })
    await harness.settle()
    assert.deepEqual([checkedTotal(harness.broker), harness.broker.stats.queued.bytes], [1, 0])
    client.send({ cmd: 'pubcomp', messageId })
    await harness.settle()
    assert.equal(checkedTotal(harness.broker), 0)
  })

  it('stay equal to the queue contents on both nodes while a session migrates there and back', async function () {
    this.timeout(30_000)
    const cluster = new MigrationCluster()
    const [a, b] = (await cluster.start(['a', 'b'])) as [MigrationNode, MigrationNode]
    const totals = (): number[] => [a, b].map(({ broker }) => checkedTotal(broker))
    const client = a.dial('x')
    await cluster.advance(20)
    const subscription = { topic: 't/#', qos: 1, nl: false, rap: true, rh: 0 } as const
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [subscription] })
    await cluster.advance(100)
    client.vanish()
    const count = limits.snapshotMessagesMax * 3
    for (let i = 0; i < count; i++) b.publish('t/1', `${i}`, 1)
    await cluster.advance(100)
    assert.deepEqual(totals(), [count, 0])
    const moved = b.dial('x')
    await cluster.advance(3000)
    assert.deepEqual(totals(), [0, count])
    moved.vanish()
    await cluster.advance(10)
    const reading = cluster.acknowledging(a.dial('x'))
    for (let ms = 0; ms < 3000; ms += 10) {
      await cluster.advance(10)
      totals()
    }
    assert.deepEqual(totals(), [0, 0])
    assert.equal(new Set(textsOf(reading)).size, count)
  })
})
