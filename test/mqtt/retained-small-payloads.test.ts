import assert from 'node:assert/strict'
import type { Publication } from '../../core/publication.ts'
import type { RetainedMessages } from '../../src/mqtt/retained/retained-messages.ts'
import { MqttHarness } from './support/mqtt-harness.ts'
import { retainedMessage } from './support/retained-store.ts'

/** Holds about 170 whole messages, or 25,000 bytes of small payloads. */
const CACHE_BYTES = 100_000

describe('Small retained payloads', () => {
  let harness: MqttHarness
  let retained: RetainedMessages

  beforeEach(() => {
    harness = new MqttHarness({ retainedReadBytesMax: CACHE_BYTES })
    retained = harness.broker.retained
  })

  /** Publishes to new topics and commits, which evicts earlier whole messages. Returns the topics. */
  async function publishMany(prefix: string, count: number, payloadBytes: number): Promise<string[]> {
    const topics = Array.from({ length: count }, (_, i) => `${prefix}/${i}`)
    for (const topic of topics) retained.publish(retainedMessage(topic, topic.padEnd(payloadBytes)))
    await harness.clock.advance(100)
    return topics
  }

  /** Returns the message only if it needs no read. */
  function inMemory(topic: string): Publication | undefined {
    let found
    retained.complete(topic, whole => (found = whole))
    return found
  }

  async function payloadOf(topic: string): Promise<string | undefined> {
    const found = new Promise<Publication | undefined>(resolve => retained.complete(topic, resolve))
    await harness.clock.advance(100)
    return (await found)?.payload.toString().trim()
  }

  it('need no read, although the cache cannot hold that many whole messages', async () => {
    const topics = await publishMany('small', 1000, 20)
    assert.deepEqual(
      topics.map(topic => inMemory(topic)?.payload.toString().trim()),
      topics,
    )
  })

  it('are replayed without looking each topic up again', async () => {
    const topics = await publishMany('small', 1000, 20)
    await publishMany('large', 200, 1000)
    retained.complete = () => assert.fail('a topic was looked up')
    const client = await harness.connect('reader')
    await harness.subscribe(client, 'small/#', 0)
    await harness.clock.advance(100)
    assert.deepEqual(
      client.of('publish').map(({ topic, payload, retain }) => [topic, payload.toString().trim(), retain]),
      topics.map(topic => [topic, topic, true]),
    )
  })

  it('keep the QoS, properties, expiry and stamp of their message', async () => {
    const properties = Buffer.from([0x03, 0, 1, 0x61])
    const message = retainedMessage('a', 'x', { qos: 2, properties, expiresAtMs: 2 ** 50 })
    retained.publish(message)
    await publishMany('large', 200, 1000)
    assert.deepEqual(inMemory('a'), message)
  })

  it('stay within the limit of the cache, and the others are read from disk', async () => {
    const topics = await publishMany('small', 1000, 200)
    const count = topics.filter(topic => inMemory(topic) !== undefined).length
    assert.ok(count * 200 < CACHE_BYTES, `${count} are in memory`)
    assert.equal(await payloadOf('small/500'), 'small/500')
  })

  it('never outlive their message', async () => {
    for (const topic of ['changed', 'grown', 'deleted']) retained.publish(retainedMessage(topic, 'old'))
    retained.publish(retainedMessage('changed', 'new'))
    retained.publish(retainedMessage('grown', 'new'.padEnd(1000)))
    retained.publish(retainedMessage('deleted', ''))
    // This topic gets the deleted one's place in the index.
    retained.publish(retainedMessage('successor', 'new'.padEnd(1000)))
    await publishMany('large', 200, 1000)
    for (const topic of ['changed', 'grown', 'successor']) assert.equal(await payloadOf(topic), 'new', topic)
    assert.equal(await payloadOf('deleted'), undefined)
  })
})
