import assert from 'node:assert/strict'
import type { MqttOptions } from '../../../src/mqtt/mqtt-options.ts'
import type { MemoryClient } from '../support/memory-stream.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 3600 } }
const PAYLOAD_BYTES = 1000

describe('Expired messages in a session', function () {
  this.timeout(20_000)
  let harness: MqttHarness
  let publisher: MemoryClient

  async function start(options: Partial<MqttOptions>): Promise<void> {
    harness = new MqttHarness(options)
    const client = await harness.connect('car', PERSISTENT)
    await harness.subscribe(client, 't')
    client.vanish()
    publisher = await harness.connect('publisher')
  }

  async function publish(texts: readonly string[], seconds?: number, bytes = PAYLOAD_BYTES): Promise<void> {
    const properties = seconds === undefined ? {} : { messageExpiryInterval: seconds }
    const options = { cmd: 'publish', topic: 't', qos: 1, retain: false, dup: false, properties } as const
    for (const [i, text] of texts.entries()) {
      publisher.send({ ...options, messageId: i + 1, payload: text.padEnd(bytes) })
      if (i % 8 === 7) await harness.settle()
    }
    await harness.settle()
  }

  /** Acknowledges the messages of a client, and returns all that it receives. */
  async function drain(client: MemoryClient): Promise<string[]> {
    for (let i = 0; i < client.of('publish').length; i++) {
      client.send({ cmd: 'puback', messageId: client.of('publish')[i]?.messageId ?? 0 })
      await harness.settle()
    }
    return client.of('publish').map(({ payload }) => String(payload).trim())
  }

  const texts = (prefix: string, count: number): string[] =>
    Array.from({ length: count }, (_, i) => `${prefix}${i}`)
  const backlog = async (): Promise<string[]> => drain(await harness.connect('car', PERSISTENT))
  const queue = () => harness.broker.sessions.held.get('car')?.queue ?? assert.fail('the session has ended')

  for (const queueDrop of ['newest', 'oldest'] as const)
    for (const limit of [{ queueMessagesMax: 20 }, { queueBytesMax: 20.5 * PAYLOAD_BYTES }]) {
      const options = { ...limit, queueDrop }

      it(`make room behind a message that does not expire, with ${JSON.stringify(options)}`, async () => {
        await start(options)
        await publish(['first'])
        await publish(texts('stale', 15), 2)
        await harness.clock.advance(4000)
        assert.deepEqual([queue().size, harness.broker.stats.droppedExpired], [1, 15])
        await publish(texts('live', 15))
        assert.deepEqual(await backlog(), ['first', ...texts('live', 15)])
      })

      it(`make room after a restart, with ${JSON.stringify(options)}`, async () => {
        await start({ ...options, queueWindow: 2, inflightMax: 2 })
        await publish(['first'])
        await publish(texts('stale', 15), 2)
        await harness.clock.advance(500)
        harness = await harness.afterCrash({ ...options, queueWindow: 2, inflightMax: 2 })
        publisher = await harness.connect('publisher')
        await harness.clock.advance(2500)
        await publish(texts('live', 15))
        assert.deepEqual(await backlog(), ['first', ...texts('live', 15)])
      })
    }

  it('make room before the next periodic check, and the limit then applies again', async () => {
    await start({ queueMessagesMax: 4 })
    await publish(texts('stale', 4), 1)
    await harness.clock.advance(1100)
    assert.equal(queue().size, 4)
    for (const text of texts('live', 6)) await publish([text])
    assert.deepEqual(await backlog(), texts('live', 4))
  })

  it('free exactly their own bytes', async () => {
    await start({})
    await publish(texts('small', 3), undefined, 10)
    const { byteCount } = queue()
    await publish(texts('large', 3), 1, 1900)
    await harness.clock.advance(3000)
    assert.deepEqual([queue().size, queue().byteCount], [3, byteCount])
  })

  for (const [kind, connect] of [
    ['stored', PERSISTENT],
    ['not stored', { clean: true }],
  ] as const)
    it(`[MQTT-4.3.3-7] make room for a stalled client whose session is ${kind}, unless they are in flight`, async () => {
      harness = new MqttHarness({ queueMessagesMax: 10, inflightMax: 2, queueWindow: 2 })
      const client = await harness.connect('car', connect)
      await harness.subscribe(client, 't')
      publisher = await harness.connect('publisher')
      await publish(texts('stale', 10), 20)
      await harness.clock.advance(22_000)
      await publish(texts('live', 8))
      assert.deepEqual(await drain(client), ['stale0', 'stale1', ...texts('live', 8)])
    })

  it('[MQTT-4.4.0-1] are kept for an offline client that may have received them', async () => {
    await start({ inflightMax: 2 })
    const client = await harness.connect('car', PERSISTENT)
    await publish(texts('stale', 5), 1)
    client.vanish()
    await harness.clock.advance(3000)
    assert.equal(queue().size, 2)
    assert.deepEqual(await backlog(), ['stale0', 'stale1'])
  })
})
