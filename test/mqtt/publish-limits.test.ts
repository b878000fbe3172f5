import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'
import type { NodeConfigInput } from '../../src/config/schema.ts'
import { configSchema } from '../../src/config/schema.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

describe('the publish rate limit', () => {
  let harness: MqttHarness
  let reader: MemoryClient

  async function limitTo(limits: NodeConfigInput['limits']): Promise<void> {
    harness = new MqttHarness({ limits: configSchema.parse({ limits }).limits })
    reader = await harness.connect('reader')
    await harness.subscribe(reader, '#', 1)
  }

  function publish(client: MemoryClient, count: number, packet: Partial<IPublishPacket> = {}): void {
    for (let messageId = 1; messageId <= count; messageId++)
      client.send({
        cmd: 'publish',
        topic: 'a',
        payload: 'x',
        qos: 0,
        dup: false,
        retain: false,
        messageId,
        ...packet,
      })
  }

  function read(): number {
    for (const { messageId = 0 } of reader.of('publish').filter(({ qos }) => qos === 1))
      reader.send({ cmd: 'puback', messageId })
    return reader.of('publish').length
  }

  for (const limits of [
    { publishesPerSecond: 10 },
    { publishBytesPerSecond: 70 },
    { publishesPerSecond: 10, publishExcess: 'refuse' },
  ] as const)
    it(`is not reset by reconnecting, and refills meanwhile: ${JSON.stringify(limits)}`, async () => {
      await limitTo(limits)
      const first = await harness.connect('c')
      publish(first, 11)
      first.send({ cmd: 'disconnect' })
      const second = await harness.connect('c')
      publish(second, 1)
      publish(await harness.connect('other'), 2)
      await harness.settle()
      assert.equal(read(), 11 + 2)
      second.vanish()
      await harness.clock.advance(2000)
      const before = read()
      publish(await harness.connect('c'), 10)
      await harness.settle()
      assert.equal(read(), before + 10)
    })

  it('is not bypassed by a client that repeatedly takes over its own throttled connection', async () => {
    await limitTo({ publishesPerSecond: 10 })
    for (let round = 0; round < 5; round++) {
      publish(await harness.connect('c'), 500)
      await harness.settle()
    }
    assert.equal(read(), 500)
    await harness.clock.advance(60_000)
    const before = read()
    publish(await harness.connect('c'), 500)
    await harness.connect('c')
    assert.equal(read(), before + 500)
  })

  it('throttles reading beyond limits.publishesPerSecond without losing messages', async () => {
    await limitTo({ publishesPerSecond: 100 })
    const [fast, other] = [await harness.connect('fast'), await harness.connect('other', {}, 4)]
    publish(fast, 500)
    await harness.settle()
    assert(read() <= 110, 'at once it may publish what it may in a second')
    for (let second = 1; second <= 4; second++) {
      const before = read()
      await harness.clock.advance(1000)
      assert(Math.abs(read() - before - 100) <= 10, `${read() - before} came in a second`)
    }
    const before = read()
    publish(other, 1)
    await harness.settle()
    assert.equal(read(), before + 1, 'nobody else waits')
    await harness.clock.advance(1000)
    assert.equal(read(), 501)
  })

  it('is reported in the log, the metrics, the session list and the client history', async () => {
    await limitTo({ publishesPerSecond: 10 })
    const { sessions, stats } = harness.broker
    const [fast] = [await harness.connect('fast'), await harness.connect('other')]
    const limited = (): string[] =>
      [...sessions.held.values()]
        .filter(({ client }) => client?.connection.isLimited)
        .map(({ clientId }) => clientId)
    publish(fast, 10)
    assert.deepEqual(limited(), [])
    publish(fast, 10)
    await harness.clock.advance(500)
    assert.deepEqual(limited(), ['fast'])
    assert(stats.publishersSlowed > 0)
    const lines = harness.warnings.filter(({ message }) => message.includes('limits.publishesPerSecond'))
    assert.deepEqual(
      lines.map(({ fields }) => fields?.['clientId']),
      ['fast'],
    )
    const told = harness.events.filter(({ kind }) => kind === 'limited')
    assert.deepEqual(
      told.map(({ clientId }) => clientId),
      ['fast'],
    )
    await harness.clock.advance(20_000)
    assert.deepEqual(limited(), [])
  })

  it('counts bytes, and accepts a packet larger than the allowance for one second', async () => {
    await limitTo({ publishBytesPerSecond: 1000 })
    const client = await harness.connect('large')
    publish(client, 3, { payload: Buffer.alloc(2000), qos: 1 })
    await harness.settle()
    assert.equal(client.of('puback').length, 1)
    await harness.clock.advance(1100)
    assert.equal(client.of('puback').length, 2)
    await harness.clock.advance(2100)
    assert.equal(client.of('puback').length, 3)
    publish(client, 2, { payload: Buffer.alloc(500_000), qos: 1 })
    await harness.clock.advance(2000)
    assert.equal(client.of('puback').length, 4)
    await harness.clock.advance(10_000)
    assert.equal(client.of('puback').length, 5, 'no packet stops its client for longer than ten seconds')
  })

  it('does not disconnect a throttled client whose PINGREQ is waiting', async () => {
    await limitTo({ publishesPerSecond: 1 })
    const client = await harness.connect('slow', { keepalive: 2 })
    publish(client, 2)
    client.send({ cmd: 'pingreq' })
    await harness.settle()
    assert.equal(client.of('pingresp').length, 1, 'only what it publishes waits')
    publish(client, 8)
    client.send({ cmd: 'pingreq' })
    await harness.clock.advance(8000)
    assert(!client.isClosed)
    await harness.clock.advance(3000)
    assert.equal(client.of('pingresp').length, 2)
  })

  it('answers 0x97 to MQTT 5 clients but throttles MQTT 3.1.1 clients if publishExcess is "refuse"', async () => {
    await limitTo({ publishesPerSecond: 2, publishExcess: 'refuse' })
    const client = await harness.connect('v5')
    publish(client, 4, { qos: 1 })
    await harness.settle()
    assert.deepEqual(
      client.of('puback').map(({ reasonCode }) => reasonCode),
      [0, 0, 0, 0x97],
    )
    publish(client, 2)
    publish(client, 1, { qos: 2 })
    await harness.settle()
    assert.equal(client.of('pubrec')[0]?.reasonCode, 0x97)
    assert.equal(read(), 3)
    assert.equal(harness.broker.stats.publishesOverLimit, 4)
    await harness.clock.advance(2000)
    publish(client, 1, { qos: 1 })
    await harness.settle()
    assert.equal(client.of('puback').at(-1)?.reasonCode, 0)
    const old = await harness.connect('v3', {}, 4)
    publish(old, 4, { qos: 1 })
    await harness.settle()
    assert.equal(old.of('puback').length, 3, 'the fourth message waits')
    await harness.clock.advance(3000)
    assert.equal(old.of('puback').length, 4)
    assert.equal(read(), 8, 'no message of the MQTT 3.1.1 client is dropped')
  })

  it('[MQTT-4.3.3-10] does not refuse a retransmission of an accepted QoS 2 message', async () => {
    await limitTo({ publishesPerSecond: 1, publishExcess: 'refuse' })
    const client = await harness.connect('v5')
    publish(client, 1, { qos: 2, messageId: 7 })
    publish(client, 1)
    publish(client, 1, { qos: 2, messageId: 7, dup: true })
    publish(client, 1, { qos: 2, messageId: 8 })
    await harness.settle()
    assert.deepEqual(
      client.of('pubrec').map(({ messageId, reasonCode = 0 }) => [messageId, reasonCode]),
      [
        [7, 0],
        [7, 0],
        [8, 0x97],
      ],
    )
  })
})
