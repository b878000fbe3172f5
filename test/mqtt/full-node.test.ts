import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'
import type { MemoryClient } from './support/memory-stream.ts'
import type { CompiledRules } from '../../core/ports/rules.ts'
import { wholeOf } from '../../core/retained/retained-entry.ts'
import { publication } from '../routing/support/forwarding-node.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const durable = { clean: false, properties: { sessionExpiryInterval: 3600 } }

describe('a node that is out of space', () => {
  let harness: MqttHarness
  let publisher: MemoryClient
  let messageId: number

  beforeEach(async () => {
    messageId = 0
    harness = new MqttHarness()
    publisher = await harness.connect('publisher')
  })

  const publish = async (
    topic: string,
    payload: string,
    more: Partial<IPublishPacket> = {},
  ): Promise<void> => {
    messageId++
    const fixed = { cmd: 'publish', topic, payload, messageId, dup: false } as const
    publisher.send({ ...fixed, qos: 1, retain: false, ...more })
    await harness.settle()
  }
  const retain = (topic: string, payload: string, more: Partial<IPublishPacket> = {}): Promise<void> =>
    publish(topic, payload, { retain: true, ...more })
  const retained = (): string[] =>
    harness.broker.retained.match('#').map(message => `${message.topic}=${String(wholeOf(message)?.payload)}`)
  const payloadsOf = (client: MemoryClient): string[] =>
    client.of('publish').map(({ payload }) => String(payload))
  const backlog = async (): Promise<string[]> => payloadsOf(await harness.connect('away', durable))

  async function subscribeOffline(filter: string): Promise<void> {
    const away = await harness.connect('away', durable)
    await harness.subscribe(away, filter)
    away.vanish()
  }

  it('refuses a new retained message with 0x97 at QoS 1 and 2, and does not deliver it', async () => {
    const subscriber = await harness.connect('subscriber')
    await harness.subscribe(subscriber, '#')
    harness.room.isFull = true
    await retain('a', '1')
    await retain('b', '2', { qos: 2 })
    assert.equal(publisher.of('puback').at(-1)?.reasonCode, 0x97)
    assert.equal(publisher.of('pubrec').at(-1)?.reasonCode, 0x97)
    assert.deepEqual(retained(), [])
    assert.deepEqual(subscriber.of('publish'), [])
  })

  it('disconnects an MQTT 3.1.1 client without acknowledging its new retained message', async () => {
    publisher = await harness.connect('older', {}, 4)
    harness.room.isFull = true
    await retain('a', '1')
    assert.deepEqual([publisher.of('puback'), publisher.isClosed, retained()], [[], true, []])
  })

  for (const qos of [1, 2] as const)
    it(`acknowledges only the earlier messages of an MQTT 3.1.1 client at QoS ${qos}, and accepts the rest when they are resent`, async () => {
      await subscribeOffline('a')
      const here = await harness.connect('here')
      await harness.subscribe(here, '#')
      const send = async (topics: Record<number, string>): Promise<unknown[]> => {
        for (const [id, topic] of Object.entries(topics))
          publisher.send({
            cmd: 'publish',
            topic,
            payload: id,
            messageId: Number(id),
            qos,
            dup: false,
            retain: false,
          })
        await harness.settle()
        return publisher.of(qos === 1 ? 'puback' : 'pubrec').map(packet => packet.messageId)
      }
      publisher = await harness.connect('older', { clean: false }, 4)
      harness.room.isFull = true
      assert.deepEqual(await send({ 1: 'b', 2: 'a', 3: 'b' }), [1])
      assert.deepEqual([publisher.isClosed, payloadsOf(here)], [true, ['1']])
      harness.room.isFull = false
      publisher = await harness.connect('older', { clean: false }, 4)
      assert.deepEqual(await send({ 2: 'a', 3: 'b' }), [2, 3])
      assert.deepEqual(await backlog(), ['2'])
    })

  it('still replaces and deletes retained messages, unless the replacement is much larger', async () => {
    await retain('a', '1')
    await retain('b', '1')
    harness.room.isFull = true
    await retain('a', 'two')
    await retain('b', '')
    assert.equal(publisher.of('puback').at(-1)?.reasonCode ?? 0, 0)
    await retain('a', 'x'.repeat(5000))
    assert.equal(publisher.of('puback').at(-1)?.reasonCode, 0x97)
    assert.deepEqual(retained(), ['a=two'])
  })

  it('acknowledges a retransmission of a QoS 2 message that it accepted earlier [MQTT-4.3.3-10]', async () => {
    publisher = await harness.connect('durable', durable)
    await retain('a', '1', { qos: 2 })
    harness.room.isFull = true
    harness.broker.retained.discard('a')
    publisher.send({ cmd: 'publish', topic: 'a', payload: '1', messageId, qos: 2, dup: true, retain: true })
    await harness.settle()
    assert.deepEqual(
      publisher.of('pubrec').map(({ reasonCode }) => reasonCode ?? 0),
      [0, 0],
    )
  })

  it('refuses new persistent sessions with 0x97 or return code 3, and clean sessions too once its memory is exhausted', async () => {
    const known = await harness.connect('known', durable)
    known.vanish()
    harness.room.isFull = true
    assert.equal((await harness.connect('new', durable)).of('connack')[0]?.reasonCode, 0x97)
    assert.equal((await harness.connect('new', { clean: false }, 4)).of('connack')[0]?.returnCode, 3)
    assert.equal((await harness.connect('passing')).of('connack')[0]?.reasonCode, 0)
    assert.equal((await harness.connect('known', durable)).of('connack')[0]?.sessionPresent, true)
    harness.room.isExhausted = true
    assert.equal((await harness.connect('passing too')).of('connack')[0]?.reasonCode, 0x97)
    assert.equal((await harness.connect('known', durable)).of('connack')[0]?.sessionPresent, true)
  })

  it('refuses messages for offline clients with 0x97, and still serves connected ones', async () => {
    await subscribeOffline('a')
    await publish('a', 'before')
    const here = await harness.connect('here', durable)
    await harness.subscribe(here, '#')
    Object.assign(harness.room, { isFull: true, shortage: 'the disk is full' })
    await publish('a', 'refused')
    await publish('b', 'live')
    await publish('a', 'at most once', { qos: 0 })
    assert.deepEqual(
      publisher.of('puback').map(({ reasonCode = 0 }) => reasonCode),
      [0, 0x97, 0],
    )
    assert.equal(harness.broker.stats.publishesNoSpace, 1)
    assert.match(harness.warnings.at(-1)?.message ?? '', /refusing messages .*: the disk is full/)
    assert.deepEqual(payloadsOf(here), ['live', 'at most once'])
    harness.room.isFull = false
    await publish('a', 'after')
    assert.deepEqual(await backlog(), ['before', 'after'])
  })

  it('refuses a message whose copy from a rule needs space, and does not store the copy of a QoS 0 message', async () => {
    await subscribeOffline('copy')
    const here = await harness.connect('here')
    await harness.subscribe(here, '#')
    const run: CompiledRules['run'] = (_, message) => ({
      message,
      copies: [{ ...publication('copied', 1), topic: 'copy' }],
    })
    harness.broker.ingress.rules = { run } as CompiledRules
    harness.room.isFull = true
    await publish('a', 'refused')
    assert.equal(publisher.of('puback')[0]?.reasonCode, 0x97)
    await publish('a', 'live', { qos: 0 })
    assert.deepEqual([payloadsOf(here), await backlog()], [['live', 'copied'], []])
  })

  it('stores wills and deletions of retained messages for offline clients', async () => {
    await subscribeOffline('a')
    const will = { topic: 'a', payload: Buffer.from('will'), qos: 1, retain: false } as const
    const dying = await harness.connect('dying', { will })
    harness.room.isFull = true
    await retain('a', '')
    dying.vanish()
    await harness.settle()
    assert.deepEqual(await backlog(), ['', 'will'])
  })

  it('reports no space in the session of an offline client, so that shared subscriptions prefer other members', async () => {
    const away = await harness.connect('away', durable)
    away.vanish()
    await harness.connect('here', durable)
    const message = publication('1', 1)
    const hasRoom = (): unknown[] =>
      ['away', 'here'].map(clientId => harness.broker.sessions.held.get(clientId)?.hasRoomFor(message))
    assert.deepEqual(hasRoom(), [true, true])
    harness.room.isFull = true
    assert.deepEqual(hasRoom(), [false, true])
  })

  it('keeps the oldest queued message even if queues.sessionDrop is "oldest"', async () => {
    harness = new MqttHarness({ queueDrop: 'oldest' })
    publisher = await harness.connect('publisher')
    const away = await harness.connect('away', durable)
    await harness.subscribe(away, '#')
    away.vanish()
    for (const payload of ['1', '2', '3']) await publish('a', payload)
    harness.room.isFull = true
    await publish('a', '4')
    const back = await harness.connect('away', durable)
    assert.deepEqual(
      back.of('publish').map(({ payload }) => String(payload)),
      ['1', '2', '3'],
    )
  })

  it('retains every message that it acknowledges if the heap fills up during the publish', async () => {
    // The resource monitor can measure the heap at any read of `isFull`.
    let readsLeft = 0
    Object.defineProperty(harness.room, 'isFull', { get: () => readsLeft-- <= 0 })
    for (let reads = 0; reads < 8; reads++) {
      readsLeft = reads
      await retain(`topic${reads}`, '1')
      const isAccepted = publisher.of('puback').at(-1)?.reasonCode !== 0x97
      assert.equal(retained().includes(`topic${reads}=1`), isAccepted, `full after ${reads} reads`)
    }
    assert.notDeepEqual(retained(), [])
  })

  it('logs the offline client for which it refuses a message', async () => {
    await subscribeOffline('a')
    await publish('a', '1')
    harness.room.isFull = true
    await publish('a', '2')
    assert.deepEqual(harness.warnings.at(-1)?.fields, {
      event: 'session.no-space',
      clientId: 'away',
      queued: 1,
      topic: 'a',
      count: 1,
    })
  })
})
