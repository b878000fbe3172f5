import assert from 'node:assert/strict'
import type { IConnectPacket } from 'mqtt-packet'
import { limits } from '../../core/limits.ts'
import type { MqttOptions } from '../../src/mqtt/mqtt-options.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'
import { payloadsOf, PERSISTENT, publish, receiveAll, subscribe } from './support/subscriber.ts'

describe('Live messages during the retained replay of a new subscription', () => {
  let harness: MqttHarness
  let writer: MemoryClient
  let reader: MemoryClient
  const stored = ['stored 1', 'stored 2', 'stored 3']
  const live = (topic: string, payload: string | Buffer, more = {}) =>
    publish(harness, writer, topic, payload, more)
  const received = async (): Promise<string[]> => payloadsOf(await receiveAll(harness, reader))

  /** The reader takes one message at a time, so its replay waits for its acknowledgements. */
  async function start(options: Partial<MqttOptions> = {}, connect: Partial<IConnectPacket> = {}) {
    harness = new MqttHarness({ queueBytesMax: 64 * 1024 * 1024, ...options })
    writer = await harness.connect('writer')
    for (const number of [1, 2, 3]) await live(`s/${number}`, `stored ${number}`, { retain: true })
    reader = await harness.connect('reader', {
      ...connect,
      properties: { ...connect.properties, receiveMaximum: 1 },
    })
  }

  for (const qos of [0, 1, 2] as const)
    it(`follow the stored ones at QoS ${qos}`, async () => {
      await start({}, PERSISTENT)
      await harness.subscribe(reader, 's/#', 2)
      await live('s/3', 'first', { qos })
      await live('s/new', 'second', { qos })
      assert.deepEqual(await received(), [...stored, 'first', 'second'])
      assert.equal(harness.broker.stats.heldBytes, 0)
    })

  it('follow the message that they have replaced or deleted, which is not sent twice', async () => {
    await start()
    await harness.subscribe(reader, 's/#')
    await live('s/2', '', { retain: true })
    await live('s/3', 'update 1', { retain: true })
    await live('s/3', 'update 2', { retain: true })
    const packets = await receiveAll(harness, reader)
    assert.deepEqual(payloadsOf(packets), [...stored, '', 'update 1', 'update 2'])
    assert.deepEqual(
      packets.map(({ retain }) => retain),
      [true, true, true, false, false, false],
    )
  })

  it('follow the replaced message of a topic that the replay has not read yet', async () => {
    await start()
    await live('t/1', 'before', { retain: true })
    await subscribe(harness, reader, [
      { topic: 's/#', qos: 1 },
      { topic: 't/#', qos: 1 },
    ])
    await live('t/1', 'update 1', { retain: true })
    await live('t/1', 'update 2', { retain: true })
    await live('t/2', 'new topic', { retain: true })
    assert.deepEqual(await received(), [...stored, 'before', 'update 1', 'update 2', 'new topic'])
  })

  for (const [place, first] of [
    ['on disk', 'before'],
    ['on other nodes', 'update'],
  ] as const)
    it(`leave no topic out of the replay if the replaced payload was only ${place}`, async () => {
      await start()
      const { retained } = harness.broker
      const stamp = { time: retained.hybridClock.next(), origin: 1 }
      const rest = { properties: undefined, expiresAtMs: undefined, publisher: '', stamp }
      retained.apply({ topic: 't', payload: Buffer.from('before'), qos: 1, retain: true, ...rest }, false)
      if (place === 'on other nodes') retained.release('t', stamp)
      await subscribe(harness, reader, [
        { topic: 's/#', qos: 1 },
        { topic: 't', qos: 1 },
      ])
      await live('t', 'update', { retain: true })
      const packets = await receiveAll(harness, reader)
      assert.deepEqual(
        packets.slice(stored.length).map(({ payload, retain }) => [String(payload), retain]),
        [
          [first, true],
          ['update', false],
        ],
      )
    })

  it('do not take the place of a stored message for a subscription that was made after them', async () => {
    await start({ overlappingSubscriptions: 'separate' })
    await subscribe(harness, reader, [{ topic: 's/#', qos: 1 }], 1)
    await live('s/1', 'update', { retain: true })
    await subscribe(harness, reader, [{ topic: '+/1', qos: 1 }], 2)
    await harness.clock.advance(limits.heldMsMax)
    const packets = await receiveAll(harness, reader)
    assert.deepEqual(
      payloadsOf(packets.filter(({ properties }) => properties?.subscriptionIdentifier === 2)),
      ['update'],
    )
  })

  it('count as stored if another client retains them before SUBACK', async () => {
    await start({ subackBarrier: 'all' })
    harness.barrier.isHeld = true
    await harness.subscribe(reader, 's/1')
    await live('s/1', 'update', { retain: true })
    harness.barrier.asked[0]?.settle(true)
    const packets = await receiveAll(harness, reader)
    assert.deepEqual(
      packets.map(({ payload, retain }) => [String(payload), retain]),
      [['update', true]],
    )
  })

  it('do not count as stored if an overlapping subscription already has its SUBACK', async () => {
    await start({ subackBarrier: 'all' })
    await harness.subscribe(reader, 's/#')
    harness.barrier.isHeld = true
    await harness.subscribe(reader, '+/1')
    assert.deepEqual(await received(), stored)
    await live('s/1', 'update 1', { retain: true })
    await live('s/1', 'update 2', { retain: true })
    harness.barrier.asked[0]?.settle(true)
    const packets = await receiveAll(harness, reader, stored.length)
    assert.deepEqual(payloadsOf(packets), [...stored, 'stored 1', 'update 1', 'update 2'])
  })

  it('do not wait for a replay that has nothing to send, although the in-flight window is full', async () => {
    await start()
    await harness.subscribe(reader, 'job')
    await live('job', 'unacknowledged')
    await harness.subscribe(reader, 'response', 0)
    await live('response', 'live', { qos: 0 })
    assert.deepEqual(payloadsOf(reader.of('publish')), ['unacknowledged', 'live'])
  })

  it('do not wait if an established subscription matches them, or only that one does', async () => {
    await start()
    await harness.subscribe(reader, '+/event')
    await harness.subscribe(reader, 's/#')
    await live('s/other', 'held')
    await live('s/event', 'overlapping')
    await live('t/event', 'unrelated')
    assert.deepEqual(await received(), [
      'stored 1',
      'overlapping',
      'unrelated',
      'stored 2',
      'stored 3',
      'held',
    ])
  })

  it('wait for every new subscription that they match, and for no other', async () => {
    await start()
    await subscribe(harness, reader, [
      { topic: '+/event', qos: 1 },
      { topic: 's/#', qos: 1 },
    ])
    await live('s/event', 'both', { qos: 0 })
    await live('t/event', 'first only', { qos: 0 })
    assert.deepEqual(await received(), ['stored 1', 'first only', 'stored 2', 'stored 3', 'both'])
  })

  it('[MQTT-3.8.4-4] do not wait for the replay of a repeated SUBSCRIBE', async () => {
    await start()
    await subscribe(harness, reader, [{ topic: 's/#', qos: 1, rh: 2 }])
    await harness.subscribe(reader, 's/#')
    await live('s/new', 'live', { qos: 0 })
    assert.deepEqual(payloadsOf(reader.of('publish')), ['stored 1', 'live'])
  })

  it('stay in order if a further subscription ends the wait of their topic', async () => {
    await start()
    await harness.subscribe(reader, 's/#')
    await live('s/new', 'first', { qos: 0 })
    await subscribe(harness, reader, [{ topic: 's/new', qos: 1, rh: 2 }])
    await live('s/new', 'second', { qos: 0 })
    assert.deepEqual(payloadsOf(reader.of('publish')), ['stored 1', 'first', 'second'])
  })

  it('are interleaved after ten seconds', async () => {
    await start()
    await harness.subscribe(reader, 's/#')
    await live('s/3', 'update', { qos: 0, retain: true })
    await harness.clock.advance(limits.heldMsMax - 100)
    assert.deepEqual(payloadsOf(reader.of('publish')), ['stored 1'])
    await harness.clock.advance(100)
    await live('s/new', 'later', { qos: 0 })
    assert.deepEqual(await received(), ['stored 1', 'update', 'later', 'stored 2'])
  })

  for (const [limit, heldElsewhere, count] of [
    ['session', 0, 9],
    ['worker', limits.heldBytesTotalMax - 600_000, 2],
  ] as const)
    it(`are interleaved at the byte limit of the ${limit}, and none is dropped`, async () => {
      await start()
      harness.broker.stats.heldBytes = heldElsewhere
      await harness.subscribe(reader, 's/#')
      for (let sent = 0; sent < count; sent++) {
        assert.equal(reader.of('publish').length, 1)
        await live('s/new', Buffer.alloc(500_000), { qos: 0 })
      }
      assert.equal(reader.of('publish').length, 1 + count)
      assert.equal(harness.broker.stats.heldBytes, heldElsewhere)
    })

  it('are kept for the next connection', async () => {
    await start({}, PERSISTENT)
    await harness.subscribe(reader, 's/#')
    await live('s/new', 'held')
    reader = await harness.connect('reader', PERSISTENT)
    assert.deepEqual(await received(), ['stored 1', 'held'])
  })

  for (const isReleased of [false, true])
    it(`survive a crash once, ${isReleased ? 'after' : 'before'} their release`, async () => {
      await start({}, PERSISTENT)
      await harness.subscribe(reader, 's/#')
      await live('s/new', 'held')
      if (isReleased) await harness.clock.advance(limits.heldMsMax + 100)
      harness = await harness.afterCrash()
      reader = await harness.connect('reader', PERSISTENT)
      assert.deepEqual(await received(), ['stored 1', 'held'])
    })
})

describe('A retained replay', () => {
  async function retain(harness: MqttHarness, count: number, byteCount: number): Promise<MemoryClient> {
    const writer = await harness.connect('writer')
    for (let number = 0; number < count; number++)
      await publish(harness, writer, `s/${number}`, Buffer.alloc(byteCount), { retain: true })
    return writer
  }

  for (const [count, byteCount] of [
    [20, 500_000],
    [1, 9_000_000],
  ] as const)
    it(`of ${count} × ${byteCount} bytes leaves room in the output for live QoS 0 messages`, async () => {
      const harness = new MqttHarness({ packetBytesMax: 10_000_000 })
      const writer = await retain(harness, count, byteCount)
      const reader = await harness.connect('reader')
      await harness.subscribe(reader, 'event', 0)
      reader.isStalled = true
      await harness.subscribe(reader, 's/#', 0)
      await publish(harness, writer, 'event', 'live', { qos: 0 })
      assert.equal(harness.broker.stats.droppedSlowConsumer, 0)
    })

  it('precedes a live QoS 0 message although its QoS 2 messages wait for their commit', async () => {
    const harness = new MqttHarness({ subackBarrier: 'all' })
    const writer = await harness.connect('writer')
    await publish(harness, writer, 's/1', 'stored', { qos: 2, retain: true })
    const reader = await harness.connect('reader', PERSISTENT)
    harness.barrier.isHeld = true
    await harness.subscribe(reader, 's/#', 2)
    await publish(harness, writer, 's/1', 'live', { qos: 0 })
    harness.barrier.asked[0]?.settle(true)
    assert.deepEqual(payloadsOf(await receiveAll(harness, reader)), ['stored', 'live'])
  })

  it('precedes a live QoS 0 message although the policy oldest narrows the in-flight window', async () => {
    const harness = new MqttHarness({ queueDrop: 'oldest', queueMessagesMax: 4 })
    const writer = await retain(harness, 3, 1)
    const reader = await harness.connect('reader')
    await harness.subscribe(reader, 's/#')
    await publish(harness, writer, 's/live', 'live', { qos: 0 })
    assert.equal(payloadsOf(await receiveAll(harness, reader)).indexOf('live'), 3)
  })

  it('leaves room in the queue, and so pauses no publisher', async () => {
    const harness = new MqttHarness({ queueMessagesMax: 8 })
    const writer = await retain(harness, 20, 1)
    const reader = await harness.connect('reader')
    await harness.subscribe(reader, 'event')
    await harness.subscribe(reader, 's/#')
    for (const topic of ['event', 's/live', 's/live']) await publish(harness, writer, topic, 'live')
    assert.equal(harness.broker.slow.heldTotal, 0)
    assert.equal((await receiveAll(harness, reader)).length, 23)
  })
})
