import assert from 'node:assert/strict'
import type { QoS } from '../../../core/qos.ts'
import { lastingPayload } from '../../../src/mqtt/connection/payload-sharing.ts'
import { message } from '../../contract/session-journal-contract.ts'
import type { MemoryClient } from '../support/memory-stream.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const IMAGE = Buffer.alloc(200_000, 'image')

describe('the output buffers of a broadcast', () => {
  let harness: MqttHarness
  let written: Uint8Array[]

  beforeEach(() => {
    harness = new MqttHarness()
    written = []
  })

  /** Subscribes clients of MQTT 3.1.1, of MQTT 5, and with topic aliases, and records what is written to them. */
  async function subscribeFleet(qos: QoS): Promise<MemoryClient[]> {
    const fleet = []
    for (let i = 0; i < 12; i++) {
      const connect = i % 3 === 2 ? { properties: { topicAliasMaximum: 2 } } : {}
      const client = await harness.connect(`device-${i}`, connect, i % 3 === 0 ? 4 : 5)
      const { write } = client.stream
      client.stream.write = bytes => {
        written.push(bytes)
        return write(bytes)
      }
      await harness.subscribe(client, 'firmware', qos)
      fleet.push(client)
    }
    return fleet
  }

  async function publish(payload: Buffer, qos: QoS, retain = false): Promise<void> {
    const backend = await harness.connect('backend')
    backend.send({ cmd: 'publish', topic: 'firmware', payload, qos, retain, dup: false, messageId: 1 })
    await harness.settle()
  }

  function assertShared(payload: Buffer): void {
    const writes = written.filter(bytes => bytes.length >= payload.length)
    assert.equal(writes.length, 12)
    // At QoS 0, some clients get the packet as it arrived.
    assert(new Set(writes.map(({ buffer }) => buffer)).size <= 2)
  }

  for (const qos of [0, 1, 2] as const) {
    for (const isRetained of [false, true])
      it(`share a large ${isRetained ? 'retained ' : ''}payload at QoS ${qos}`, async () => {
        if (isRetained) await publish(IMAGE, qos, true)
        const fleet = await subscribeFleet(qos)
        if (!isRetained) await publish(IMAGE, qos)
        assertShared(IMAGE)
        for (const client of fleet) {
          const received = client
            .of('publish')
            .map(packet => [packet.topic, packet.qos, packet.retain, packet.payload])
          assert.deepEqual(received, [['firmware', qos, isRetained, IMAGE]])
        }
      })

    for (const text of ['', 'small'])
      it(`share large properties beside the payload '${text}' at QoS ${qos}`, async () => {
        const fleet = await subscribeFleet(qos)
        const correlationData = IMAGE.subarray(0, 60_000)
        const properties = { correlationData, contentType: 'x'.repeat(10_000) }
        const backend = await harness.connect('backend')
        const packet = { topic: 'firmware', payload: text, qos, retain: false, dup: false, messageId: 1 }
        backend.send({ cmd: 'publish', ...packet, properties })
        await harness.settle()
        // Each property has an identifier and a length.
        const writes = written.filter(bytes => bytes.length === 70_000 + 2 * 3)
        assert.deepEqual([writes.length, new Set(writes.map(({ buffer }) => buffer)).size], [8, 1])
        for (const [i, client] of fleet.entries())
          assert.deepEqual(
            client.of('publish').map(each => [String(each.payload), each.properties?.correlationData]),
            [[text, i % 3 === 0 ? undefined : correlationData]],
          )
      })

    it(`share a medium-sized payload among slow clients at QoS ${qos}`, async () => {
      for (const client of await subscribeFleet(qos)) client.isStalled = true
      await publish(Buffer.from('notice'), qos)
      const chunk = Buffer.alloc(5000, 'chunk')
      await publish(chunk, qos)
      assertShared(chunk)
    })
  }

  it('[MQTT-3.1.2-24] respect the maximum packet size', async () => {
    const client = await harness.connect('device', { properties: { maximumPacketSize: IMAGE.length } })
    await harness.subscribe(client, 'firmware')
    for (const qos of [0, 1] as const) await publish(IMAGE, qos)
    assert.deepEqual([client.of('publish'), harness.broker.stats.droppedTooLarge], [[], 2])
  })

  it('[MQTT-3.3.1-1] retransmit a large message with DUP and its packet identifier', async () => {
    const persistent = { clean: false, properties: { sessionExpiryInterval: 600 } }
    const first = await harness.connect('device', persistent)
    await harness.subscribe(first, 'firmware')
    await publish(IMAGE, 1)
    first.vanish()
    const second = await harness.connect('device', persistent)
    const packets = [...first.of('publish'), ...second.of('publish')]
    assert.deepEqual(
      packets.map(({ dup, messageId }) => [dup, messageId]),
      [
        [false, 1],
        [true, 1],
      ],
    )
  })

  it('are unaffected if a QoS 0 publisher reuses its buffer', () => {
    const publication = { ...message(0).publication, qos: 0, payload: Buffer.from('one') } as const
    const first = lastingPayload(publication)
    publication.payload.write('two')
    assert.deepEqual([first, lastingPayload(publication)].map(String), ['one', 'two'])
  })
})
