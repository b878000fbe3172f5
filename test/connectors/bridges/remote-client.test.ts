import assert from 'node:assert/strict'
import { generate, parser, type IConnackPacket, type IPublishPacket, type Packet } from 'mqtt-packet'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { Publication } from '../../../core/publication.ts'
import { RemoteClient } from '../../../src/connectors/bridges/remote-client.ts'
import type { RemoteError } from '../../../src/connectors/bridges/remote-error.ts'
import { MemoryStream } from '../../../src/mqtt/in-process/memory-stream.ts'
import { PausableClock } from '../../coordination/support/pausable-clock.ts'

const V5 = { protocolVersion: 5 }

/** A `RemoteClient` on an in-memory stream, whose broker side the test controls. */
class Script {
  readonly clock = new VirtualClock()
  readonly clientClock = new PausableClock(this.clock)
  readonly client: RemoteClient
  readonly packets: Packet[] = []
  readonly results: (number | RemoteError)[] = []
  readonly acknowledgers: (() => void)[] = []
  readonly malformed: string[] = []
  readonly broker: MemoryStream
  lost: RemoteError | undefined

  /** What the stream reports as its progress, if a test sets it. */
  streamProgress: number | undefined

  constructor() {
    const [own, broker] = MemoryStream.pair(this.clock)
    const packets = parser(V5).on('packet', packet => this.packets.push(packet))
    this.broker = broker
    broker.listen({ onData: chunk => void packets.parse(chunk as Buffer), onDrain() {}, onClose() {} })
    const session = { clientId: 'c', sessionExpirySeconds: 0, keepAliveSeconds: 10 }
    this.client = new RemoteClient(
      Object.assign(own, { progress: () => this.streamProgress as number }),
      this.clientClock,
      { ...session, version: 5, inflightMax: 100, timeoutMs: 5000 },
      {
        onMessage: (_, acknowledge) => this.acknowledgers.push(acknowledge),
        onMalformed: (detail, acknowledge) => {
          this.malformed.push(detail)
          acknowledge()
        },
        onLost: error => (this.lost = error),
      },
    )
  }

  static async connected(properties: IConnackPacket['properties'] = {}): Promise<Script> {
    const script = new Script()
    await script.reply({ cmd: 'connack', reasonCode: 0, sessionPresent: false, properties })
    return script
  }

  get published(): IPublishPacket[] {
    return this.packets.filter(packet => packet.cmd === 'publish')
  }

  async reply(packet: Packet): Promise<void> {
    this.broker.write(generate(packet, V5))
    await this.clock.advance(0)
  }

  async publish(...payloads: string[]): Promise<void> {
    const common = {
      topic: 't',
      qos: 1,
      retain: true,
      properties: undefined,
      expiresAtMs: undefined,
    } as const
    for (const payload of payloads) {
      const message: Publication = { ...common, payload: Buffer.from(payload), publisher: '' }
      this.client.publish({ ...message, settle: result => this.results.push(result) })
    }
    await this.clock.advance(0)
  }
}

describe('the MQTT client of bridges and links', () => {
  it("keeps within the broker's Receive Maximum and sends queued messages in order", async () => {
    const script = await Script.connected({ receiveMaximum: 2 })
    await script.publish('1', '2', '3')
    assert.equal(script.published.length, 2)
    await script.reply({ cmd: 'puback', messageId: script.published[0]?.messageId ?? 0, reasonCode: 0x87 })
    assert.deepEqual(
      script.published.map(({ payload }) => String(payload)),
      ['1', '2', '3'],
    )
    assert.deepEqual(script.results, [0x87])
  })

  it('refills a full window in batches, but does not delay the end of a backlog', async () => {
    const script = await Script.connected({ receiveMaximum: 64 })
    await script.publish(...Array.from({ length: 70 }, (_, number) => String(number)))
    const counts = []
    for (const { messageId = 0 } of script.published.slice(0, 6)) {
      await script.reply({ cmd: 'puback', messageId })
      counts.push(script.published.length)
    }
    assert.deepEqual(counts, [64, 64, 64, 68, 68, 70])
  })

  it('honours Maximum Packet Size, Maximum QoS and Retain Available', async () => {
    const script = await Script.connected({ maximumPacketSize: 20, maximumQoS: 0, retainAvailable: false })
    await script.publish('x'.repeat(20), 'small')
    assert.deepEqual(script.results, [0x95, 0])
    assert.deepEqual(
      script.published.map(({ payload, qos, retain }) => [String(payload), qos, retain]),
      [['small', 0, false]],
    )
  })

  it('pings at the Server Keep Alive, and stays connected while the broker responds', async () => {
    const script = await Script.connected({ serverKeepAlive: 2 })
    for (let round = 1; round <= 5; round++) {
      await script.clock.advance(2000)
      assert.ok(script.packets.filter(({ cmd }) => cmd === 'pingreq').length >= round)
      await script.reply({ cmd: 'pingresp' })
    }
    assert.equal(script.lost, undefined)
  })

  it('does not count a pause of its own process against the remote broker', async () => {
    const script = await Script.connected()
    await script.publish('1')
    await script.clock.advance(1000)
    script.clientClock.pause()
    await script.clock.advance(60_000)
    script.clientClock.resume()
    await script.clock.advance(1000)
    assert.equal(script.lost, undefined)
  })

  it('detects a half-open connection while idle', async () => {
    const script = await Script.connected()
    await script.clock.advance(16_000)
    assert.match(script.lost?.message ?? '', /has not responded for 5000 ms/)
  })

  it('fails an unacknowledged publish at the timeout, without marking the message as the cause', async () => {
    const script = await Script.connected()
    await script.publish('1')
    await script.clock.advance(4000)
    assert.equal(script.results.length, 0)
    await script.clock.advance(2000)
    assert.deepEqual(script.results, [script.lost])
    assert.equal(script.lost?.isMessageSuspect, false)
  })

  it('waits for responses while a large message is leaving, and times out once it stalls', async () => {
    const script = await Script.connected()
    await script.publish('large')
    for (let second = 0; second < 30; second++) {
      script.streamProgress = second
      await script.clock.advance(1000)
    }
    assert.equal(script.results.length, 0)
    await script.clock.advance(5500)
    assert.match(script.lost?.message ?? '', /has not responded/)
  })

  it('counts inbound messages as progress of an unacknowledged one, until a ping has overtaken it', async () => {
    const script = await Script.connected()
    const advancesWith = async (bytes: Uint8Array): Promise<boolean> => {
      const before = script.client.progress()
      script.broker.write(bytes)
      await script.clock.advance(0)
      const hasAdvanced = script.client.progress() !== before
      await script.clock.advance(0)
      return hasAdvanced
    }
    const inbound = generate({ ...incoming, payload: 'inbound' }, V5)
    await script.publish('out')
    assert.equal(await advancesWith(inbound), true)
    assert.equal(script.packets.at(-1)?.cmd, 'pingreq')
    assert.equal(await advancesWith(inbound), true)
    await script.reply({ cmd: 'pingresp' })
    assert.equal(await advancesWith(inbound), false)
    assert.equal(await advancesWith(inbound.subarray(0, 5)), true, 'a part of one large packet')
  })

  it('reads PUBACKs while incoming messages wait for their acknowledgement', async () => {
    const script = await Script.connected()
    await script.publish('out')
    await script.reply({
      cmd: 'publish',
      topic: 'in',
      payload: '',
      qos: 1,
      messageId: 7,
      dup: false,
      retain: false,
    })
    await script.reply({ cmd: 'puback', messageId: script.published[0]?.messageId ?? 0 })
    assert.deepEqual(script.results, [0])
    assert.notEqual(script.packets.at(-1)?.cmd, 'puback')
    script.acknowledgers[0]?.()
    await script.clock.advance(0)
    assert.equal(script.packets.at(-1)?.messageId, 7)
  })

  const incoming = {
    cmd: 'publish',
    topic: 'in',
    payload: '',
    qos: 1,
    messageId: 7,
    dup: false,
    retain: false,
  } as const

  it('receives QoS 2, and completes a release for a message of an earlier connection', async () => {
    const script = await Script.connected()
    await script.reply({ ...incoming, qos: 2 })
    script.acknowledgers[0]?.()
    await script.clock.advance(0)
    await script.reply({ cmd: 'pubrel', messageId: 7 })
    await script.reply({ cmd: 'pubrel', messageId: 3 })
    assert.deepEqual(
      script.packets.slice(1).map(({ cmd, messageId }) => `${cmd} ${messageId}`),
      ['pubrec 7', 'pubcomp 7', 'pubcomp 3'],
    )
  })

  for (const [fault, bytes] of [
    ['a wildcard in the Response Topic', generate({ ...incoming, properties: { responseTopic: 'a/#' } }, V5)],
    ['an unknown property', Buffer.from([0x32, 8, 0, 1, 0x61, 0, 7, 2, 0x7e, 0])],
    ['a topic that is not UTF-8', Buffer.from([0x32, 6, 0, 1, 0xff, 0, 7, 0])],
    ['a property length beyond the packet', Buffer.from([0x32, 6, 0, 1, 0x61, 0, 7, 99])],
  ] as const)
    it(`acknowledges a message with ${fault}, and receives the next`, async () => {
      const script = await Script.connected()
      script.broker.write(bytes)
      await script.reply({ ...incoming, messageId: 8 })
      assert.partialDeepStrictEqual(script.packets.at(-1), { cmd: 'puback', messageId: 7 })
      assert.deepEqual([script.malformed.length, script.acknowledgers.length, script.lost], [1, 1, undefined])
    })

  it('completes a round trip only with a PINGRESP to a later PINGREQ', async () => {
    const script = await Script.connected()
    const done: number[] = []
    for (const number of [1, 2]) {
      script.client.afterRoundTrip(() => done.push(number))
      await script.clock.advance(0)
    }
    await script.reply({ cmd: 'pingresp' })
    assert.deepEqual(done, [1])
    await script.reply({ cmd: 'pingresp' })
    assert.deepEqual(done, [1, 2])
  })

  it('reports the reason code and Reason String of a refusing CONNACK', async () => {
    const script = new Script()
    const refused = assert.rejects(script.client.connected, /0x86 Bad user name or password \(who\?\)/)
    await script.reply({
      cmd: 'connack',
      reasonCode: 0x86,
      sessionPresent: false,
      properties: { reasonString: 'who?' },
    })
    await refused
  })

  it('reports a server that does not speak MQTT', async () => {
    const script = new Script()
    const refused = assert.rejects(script.client.connected, /violates MQTT.*check the URL/)
    script.broker.write(Buffer.from(`HTTP/1.1 400 Bad Request\r\n${'x'.repeat(100)}`))
    await script.clock.advance(0)
    await refused
  })
})
