import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import { wholeOf } from '../../core/retained/retained-entry.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

let harness: MqttHarness
let messageId = 0

async function publish(
  client: MemoryClient,
  topic: string,
  payload: string,
  more: Partial<IPublishPacket> = {},
): Promise<void> {
  const fixed = { cmd: 'publish', topic, payload, messageId: ++messageId, dup: false } as const
  client.send({ ...fixed, qos: 1, retain: true, ...more })
  await harness.settle()
}

describe('a subscriber whose retained messages are still pending', () => {
  let writer: MemoryClient
  let reader: MemoryClient

  beforeEach(async () => {
    harness = new MqttHarness()
    writer = await harness.connect('writer')
    for (const topic of ['s/1', 's/2', 's/3']) await publish(writer, topic, 'stored')
    reader = await harness.connect('reader', { properties: { receiveMaximum: 1 } })
  })

  /** Acknowledges until nothing more arrives, and returns the payloads of the topic in order. */
  async function received(topic: string): Promise<string[]> {
    for (let count = 0; count < reader.of('publish').length; count++) {
      const { qos, messageId = 0 } = reader.of('publish')[count] as IPublishPacket
      if (qos > 0) reader.send({ cmd: 'puback', messageId })
      await harness.settle()
    }
    return reader.of('publish').flatMap(packet => (packet.topic === topic ? [String(packet.payload)] : []))
  }

  /** Repeats a subscription, whose live messages are then not held. Returns a topic whose stored message waits for the client. */
  async function subscribe(): Promise<string> {
    reader.send({ cmd: 'subscribe', messageId: 2, subscriptions: [{ topic: 's/#', qos: 1, rh: 2 }] })
    await harness.subscribe(reader, 's/#')
    return reader.of('publish')[0]?.topic === 's/1' ? 's/2' : 's/1'
  }

  for (const [kind, payload, more] of [
    ['an update', 'live', {}],
    ['an update at QoS 0', 'live', { qos: 0 }],
    ['a deletion', '', {}],
    ['a message without RETAIN', 'live', { retain: false }],
  ] as const) {
    it(`gets ${kind}, and no stored message after it`, async () => {
      const topic = await subscribe()
      await publish(writer, topic, payload, more)
      assert.deepEqual(await received(topic), [payload])
      assert.deepEqual(await received('s/3'), ['stored'])
    })
  }

  it('gets the stored message before one without RETAIN that arrives ahead of SUBACK', async () => {
    harness = new MqttHarness({ subackBarrier: 'all' })
    writer = await harness.connect('writer')
    reader = await harness.connect('reader')
    await publish(writer, 's/1', 'stored')
    harness.barrier.isHeld = true
    await harness.subscribe(reader, 's/1')
    await publish(writer, 's/1', 'live', { retain: false })
    harness.barrier.asked[0]?.settle(true)
    await harness.settle()
    assert.equal(reader.of('suback').length, 1)
    assert.deepEqual(await received('s/1'), ['stored', 'live'])
  })

  it('still gets the stored message after an older update that arrives late', async () => {
    const topic = await subscribe()
    const stored = wholeOf(harness.broker.retained.entryOf(topic) as RetainedEntry) as RetainedEntry
    const stamp = { ...stored.stamp, time: stored.stamp.time - 1 }
    harness.broker.publications.publish({ ...stored, payload: Buffer.from('older'), retain: false, stamp })
    assert.deepEqual(await received(topic), ['older', 'stored'])
  })
})

describe('a retained update at retained.bytesMax', () => {
  let writer: MemoryClient
  const stored = (): string[] =>
    harness.broker.retained.match('#').map(message => String(wholeOf(message)?.payload))
  const logged = (): unknown[] => harness.warnings.map(({ fields }) => fields?.['event'])

  beforeEach(async () => {
    harness = new MqttHarness({ retainedBytesMax: 5 })
    writer = await harness.connect('writer')
    await publish(writer, 'a', 'first')
  })

  it('replaces the message if it is no larger', async () => {
    await publish(writer, 'a', 'other')
    assert.deepEqual([stored(), writer.of('puback').at(-1)?.reasonCode ?? 0, logged()], [['other'], 0, []])
  })

  it('replaces the message with a slightly longer status', async () => {
    await publish(writer, 'a', 'offline')
    assert.deepEqual(stored(), ['offline'])
  })

  const larger = 'x'.repeat(129)

  for (const [growth, payload, properties] of [
    ['payload', larger, {}],
    ['properties', 'other', { contentType: larger }],
  ] as const) {
    it(`is refused with 0x97 Quota exceeded if its ${growth} would grow, and the topic keeps its message`, async () => {
      await publish(writer, 'a', payload, { properties })
      assert.deepEqual([stored(), writer.of('puback').at(-1)?.reasonCode], [['first'], 0x97])
    })
  }

  it('is delivered, counted and logged at QoS 0, and the topic keeps its message', async () => {
    await harness.subscribe(writer, 'a', 0)
    await publish(await harness.connect('old', {}, 4), 'a', larger, { qos: 0 })
    assert.deepEqual(
      writer.of('publish').map(({ payload }) => String(payload)),
      ['first', larger],
    )
    assert.deepEqual(
      [stored(), harness.broker.stats.retainedRefused, logged()],
      [['first'], 1, ['retained.limit-reached']],
    )
  })
})
