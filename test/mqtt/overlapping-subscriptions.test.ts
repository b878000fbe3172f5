import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'
import type { MqttOptions } from '../../src/mqtt/mqtt-options.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'
import { PERSISTENT, publish, receiveAll, subscribe } from './support/subscriber.ts'

const MERGED = { overlappingSubscriptions: 'merged' } as const
const SEPARATE = {}

function describeCopy({ payload, qos, retain, properties }: IPublishPacket): string {
  const identifiers = [properties?.subscriptionIdentifier ?? 'none'].flat().join('+')
  return `${String(payload)} id ${identifiers} qos ${qos}${retain ? ' retain' : ''}`
}

describe('Overlapping subscriptions', () => {
  let harness: MqttHarness
  let writer: MemoryClient
  let reader: MemoryClient
  const send = (payload: string, more: Partial<IPublishPacket> = {}) =>
    publish(harness, writer, 'a/b', payload, more)
  const received = async (): Promise<string[]> => (await receiveAll(harness, reader)).map(describeCopy)
  const hints = () => harness.infos.filter(({ fields }) => fields?.['event'] === 'client.identifiers-merged')

  /** Subscribes with identifier 1 at QoS 1, and with identifier 2 at QoS 2. */
  async function start(options: Partial<MqttOptions>): Promise<void> {
    harness = new MqttHarness(options)
    writer = await harness.connect('writer')
    reader = await harness.connect('reader', PERSISTENT)
    await subscribe(harness, reader, [{ topic: 'a/b', qos: 1 }], 1)
    await subscribe(harness, reader, [{ topic: 'a/#', qos: 2 }], 2)
  }

  async function restart(options: Partial<MqttOptions>): Promise<void> {
    harness = await harness.afterCrash(options)
    reader = await harness.connect('reader', PERSISTENT)
  }

  it('get one copy with mqtt.overlappingSubscriptions: merged, and the node logs one hint', async () => {
    await start(MERGED)
    await send('x', { qos: 2 })
    await send('y')
    assert.deepEqual(await received(), ['x id 1+2 qos 2', 'y id 1+2 qos 1'])
    assert.equal(hints().length, 1)
  })

  for (const options of [MERGED, SEPARATE])
    it(`[MQTT-3.8.3-3] leave out a No Local subscription for the client's own message: ${JSON.stringify(options)}`, async () => {
      await start(options)
      await subscribe(harness, reader, [{ topic: 'a/#', qos: 2, nl: true }], 2)
      await publish(harness, reader, 'a/b', 'own', { qos: 2 })
      assert.deepEqual(await received(), ['own id 1 qos 1'])
    })

  describe('by default', () => {
    it('get a copy for each identifier, with its own QoS and RETAIN flag', async () => {
      await start(SEPARATE)
      await subscribe(harness, reader, [{ topic: '+/b', qos: 0, rap: true }], 3)
      await send('x', { qos: 2, retain: true })
      assert.deepEqual((await received()).sort(), ['x id 1 qos 1', 'x id 2 qos 2', 'x id 3 qos 0 retain'])
      assert.deepEqual(hints(), [])
    })

    for (const qos of [0, 1] as const)
      it(`share a copy if they have the same identifier or none, at QoS ${qos}`, async () => {
        await start(SEPARATE)
        await subscribe(harness, reader, [{ topic: 'a/#', qos: 2 }], 1)
        await harness.subscribe(reader, '+/b')
        await harness.subscribe(reader, '#', 0)
        await send('x', { qos })
        assert.deepEqual((await received()).sort(), [`x id 1 qos ${qos}`, `x id none qos ${qos}`])
      })

    it('count once towards the queue limit, offline and in flight', async () => {
      await start({ ...SEPARATE, queueMessagesMax: 4 })
      reader.vanish()
      for (const payload of ['1', '2', '3']) await send(payload)
      reader = await harness.connect('reader', PERSISTENT)
      await send('4')
      assert.equal(harness.broker.slow.heldTotal, 0)
      const expected = ['1', '2', '3', '4'].flatMap(payload => [
        `${payload} id 1 qos 1`,
        `${payload} id 2 qos 1`,
      ])
      assert.deepEqual(await received(), expected)
      assert.deepEqual(harness.broker.stats.queued, { messages: 0, bytes: 0, inflightBytes: 0 })
    })

    it('[MQTT-3.3.4-9] respect Receive Maximum', async () => {
      await start(SEPARATE)
      reader = await harness.connect('reader', {
        clean: false,
        properties: { sessionExpiryInterval: 600, receiveMaximum: 1 },
      })
      await send('x')
      assert.equal(reader.of('publish').length, 1)
      assert.deepEqual(await received(), ['x id 1 qos 1', 'x id 2 qos 1'])
    })

    it('retransmit only the unacknowledged copy after a crash, under its packet identifier', async () => {
      await start(SEPARATE)
      await subscribe(harness, reader, [{ topic: 'a/b', qos: 2 }], 1)
      await send('x', { qos: 2 })
      const [first, second] = reader.of('publish')
      reader.send({ cmd: 'pubrec', messageId: first?.messageId ?? 0 })
      await harness.settle()
      await restart(SEPARATE)
      assert.deepEqual(
        reader.of('pubrel').map(({ messageId }) => messageId),
        [first?.messageId],
      )
      assert.deepEqual(
        reader.of('publish').map(packet => [describeCopy(packet), packet.messageId, packet.dup]),
        [['x id 2 qos 2', second?.messageId, true]],
      )
    })

    it('get a repeat of a stored QoS 2 write unless their own QoS is 2', async () => {
      await start(SEPARATE)
      await send('older', { retain: true })
      await send('stored', { retain: true, qos: 2 })
      await receiveAll(harness, reader, 2) // leaves both copies of the older write unacknowledged
      reader = await harness.connect('reader', PERSISTENT)
      assert.deepEqual((await received()).slice(2), ['stored id 1 qos 1'])
    })

    it('get the copies of a backlog in order if the node restarts again while sending it', async () => {
      await start(SEPARATE)
      reader.vanish()
      await send('1')
      harness = await harness.afterCrash(SEPARATE)
      writer = await harness.connect('writer')
      await send('2')
      await harness.connect('reader', {
        clean: false,
        properties: { ...PERSISTENT.properties, receiveMaximum: 1 },
      })
      await restart(SEPARATE)
      assert.deepEqual(await received(), ['1 id 1 qos 1', '1 id 2 qos 1', '2 id 1 qos 1', '2 id 2 qos 1'])
    })

    for (const earlier of ['merged', 'separate'] as const)
      it(`get their copies in order after a restart of a node with ${earlier}`, async () => {
        await start({ overlappingSubscriptions: earlier })
        reader.vanish()
        for (const payload of ['1', '2']) await send(payload)
        harness = await harness.afterCrash(SEPARATE)
        writer = await harness.connect('writer')
        for (const payload of ['3', '4']) await send(payload)
        reader = await harness.connect('reader', PERSISTENT)
        const copies = await received()
        for (const identifier of [1, 2])
          assert.deepEqual(
            copies.filter(copy => copy.includes(`id ${identifier}`)),
            ['1', '2', '3', '4'].map(payload => `${payload} id ${identifier} qos 1`),
          )
      })
  })
})
