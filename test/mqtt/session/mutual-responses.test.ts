import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { generate, type Packet } from 'mqtt-packet'
import { limits } from '../../../core/limits.ts'
import { InputBacklog } from '../../../src/mqtt/connection/input-backlog.ts'
import { BACKPRESSURE_TIMEOUT_MS } from '../../../src/mqtt/session/slow-subscribers.ts'
import { MigrationCluster, type MigrationNode } from '../../support/migration-cluster.ts'
import { MemoryClient } from '../support/memory-stream.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const COUNT = 200
const RECEIVE_MAX = 150
/** Large enough that the requests ahead of a client's first acknowledgement exceed `readAheadBytesMax`. */
const PAYLOAD_BYTES = Math.ceil(limits.readAheadBytesMax / 100)

/** A client that sends `COUNT` requests to `next`, responds to each request that it receives, and acknowledges at once. */
class Responder {
  /** The payloads received, without padding. */
  readonly received: string[] = []
  readonly client: MemoryClient
  readonly #next: string
  readonly #qos: 1 | 2
  readonly #unsent = Array.from({ length: COUNT }, (_, index) => `request ${index}`)
  /** MQTT 3 has no Receive Maximum, so that client publishes without a window. */
  #quota: number
  #packetId = 0

  constructor(cluster: MigrationCluster, client: MemoryClient, next: string, qos: 1 | 2) {
    this.client = client
    this.#next = next
    this.#qos = qos
    this.#quota = client.version === 5 ? RECEIVE_MAX : Infinity
    client.onReceived = packet => cluster.clock.defer(() => this.#handle(packet))
  }

  publish(): void {
    for (; this.#quota > 0 && this.#unsent.length > 0; this.#quota--) {
      const payload = this.#unsent.shift()?.padEnd(PAYLOAD_BYTES) ?? ''
      const packet = { topic: this.#next, payload, qos: this.#qos, dup: false, retain: false }
      this.client.send({ cmd: 'publish', messageId: ++this.#packetId, ...packet })
    }
  }

  #handle(packet: Packet): void {
    const messageId = packet.messageId ?? 0
    if (packet.cmd === 'publish') {
      const text = String(packet.payload).trimEnd()
      this.received.push(text)
      this.client.send({ cmd: packet.qos === 1 ? 'puback' : 'pubrec', messageId })
      if (text.startsWith('request')) this.#unsent.push(text.replace('request', 'response'))
    } else if (packet.cmd === 'pubrec') this.client.send({ cmd: 'pubrel', messageId })
    else if (packet.cmd === 'pubrel') this.client.send({ cmd: 'pubcomp', messageId })
    else if (packet.cmd === 'puback' || packet.cmd === 'pubcomp') this.#quota++
    this.publish()
  }
}

describe('clients that respond to each other while their queues are full', () => {
  const expected = ['request', 'response'].flatMap(kind =>
    Array.from({ length: COUNT }, (_, index) => `${kind} ${index}`),
  )

  for (const [version, qos, clientCount, nodeCount, clean] of [
    [5, 1, 2, 1, true],
    [4, 1, 2, 1, true],
    [5, 2, 2, 1, true],
    [4, 2, 3, 1, false],
    [5, 1, 3, 3, false],
    [4, 1, 2, 2, true],
    [5, 2, 2, 2, false],
  ] as const)
    it(`receive every message in order: protocol level ${version}, QoS ${qos}, a ring of ${clientCount} on ${nodeCount} node(s)`, async () => {
      const cluster = new MigrationCluster()
      const options = { queueBytesMax: 64 * 1024, receiveMax: RECEIVE_MAX }
      const nodes = await cluster.start(['a', 'b', 'c'].slice(0, nodeCount), options)
      for (const node of nodes) node.forwarder.receiver.backPressure = node.broker.slow
      const ring: Responder[] = []
      for (let index = 0; index < clientCount; index++) {
        const client = new MemoryClient(version)
        const { sessions } = (nodes[index % nodeCount] as MigrationNode).broker
        sessions.accept(client.stream)
        const properties = { sessionExpiryInterval: clean ? 0 : 600 }
        client.send({ cmd: 'connect', protocolVersion: version, clientId: `c${index}`, clean, properties })
        client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: `to/${index}`, qos }] })
        await cluster.advance(200)
        ring.push(new Responder(cluster, client, `to/${(index + 1) % clientCount}`, qos))
      }
      for (const responder of ring) responder.publish()
      await cluster.advance(BACKPRESSURE_TIMEOUT_MS / 2)
      for (const { received } of ring) assert.deepEqual(received, expected)
      for (const { broker } of nodes) assert.ok(broker.slow.heldTotal > 0, 'backpressure was applied')
    })
})

describe('a subscriber whose publishes wait for a slow subscriber', () => {
  let harness: MqttHarness
  let relay: MemoryClient
  let source: MemoryClient

  function publish(client: MemoryClient, topic: string, count: number, payload = Buffer.alloc(0)): void {
    for (let messageId = 1; messageId <= count; messageId++)
      client.send({ cmd: 'publish', topic, payload, qos: 1, messageId, dup: false, retain: false })
  }

  const acknowledgeLatest = (): void =>
    relay.send({ cmd: 'puback', messageId: relay.of('publish').at(-1)?.messageId ?? 0 })

  beforeEach(async () => {
    harness = new MqttHarness({ inflightMax: 1, queueMessagesMax: 4 })
    await harness.subscribe(await harness.connect('slow'), 'out')
    relay = await harness.connect('relay', {}, 4)
    await harness.subscribe(relay, 'in')
    source = await harness.connect('source')
    publish(relay, 'out', 8)
    await harness.settle()
  })

  it('keeps receiving and gets PINGRESP, while its publishes stay unrouted', async () => {
    publish(source, 'in', 3)
    for (let round = 0; round < 2; round++) {
      await harness.settle()
      acknowledgeLatest()
    }
    relay.send({ cmd: 'pingreq' })
    await harness.settle()
    const counts = (): number[] =>
      (['publish', 'puback', 'pingresp'] as const).map(cmd => relay.of(cmd).length)
    assert.deepEqual([counts(), harness.broker.stats.publishesReceived], [[3, 4, 1], 5 + 3])
    await harness.clock.advance(BACKPRESSURE_TIMEOUT_MS)
    assert.deepEqual(counts(), [3, 8, 1])
  })

  it('is read beyond readAheadBytesMax only once publishers wait for its own queue', async () => {
    publish(source, 'in', 1)
    await harness.settle()
    publish(relay, 'out', 4, Buffer.alloc(limits.readAheadBytesMax / 2))
    acknowledgeLatest()
    await harness.settle()
    assert.equal(relay.isPaused, true)
    publish(source, 'in', 4)
    await harness.settle()
    assert.deepEqual([relay.isPaused, relay.of('publish').length], [false, 2])
  })

  it('has its acknowledgements applied only after a suspension of the node has ended', async () => {
    publish(source, 'in', 2)
    await harness.settle()
    harness.ownership.mayAct = false
    acknowledgeLatest()
    await harness.settle()
    const queuedBefore = harness.broker.stats.queued.messages
    harness.ownership.mayAct = true
    harness.broker.wake()
    await harness.settle()
    assert.deepEqual([queuedBefore, harness.broker.stats.queued.messages], [5 + 2, 5 + 1])
  })

  it('is disconnected for an invalid acknowledgement only after its earlier publishes', async () => {
    publish(source, 'in', 1)
    await harness.settle()
    relay.send({ cmd: 'pubcomp', messageId: relay.of('publish')[0]?.messageId ?? 0 })
    await harness.settle()
    assert.equal(relay.isClosed, false)
    await harness.clock.advance(BACKPRESSURE_TIMEOUT_MS)
    assert.deepEqual([relay.isClosed, harness.broker.stats.publishesReceived], [true, 8 + 1])
  })
})

describe('the acknowledgements in an InputBacklog', () => {
  it('are found however the input is chunked, and not inside a payload', async () => {
    const types = { puback: 4, pubrec: 5, pubrel: 6, pubcomp: 7 }
    const acknowledgement = fc.record({
      cmd: fc.constantFrom('puback', 'pubrec', 'pubrel', 'pubcomp'),
      messageId: fc.integer({ min: 1, max: 65_535 }),
      reasonCode: fc.constantFrom(0, 0x92),
      properties: fc.constantFrom({}, { reasonString: 'x'.repeat(200) }),
    })
    const payload = Buffer.from('40020001'.repeat(40), 'hex')
    const decoy = generate({ cmd: 'publish', topic: 'a', payload, qos: 0, dup: false, retain: false })
    const property = fc.property(
      fc.array(acknowledgement),
      fc.integer({ min: 1, max: 300 }),
      (sent, size) => {
        const backlog = new InputBacklog({ bytes: 0 }, () => assert.fail('no PINGREQ was sent'))
        const bytes = Buffer.concat(sent.flatMap(packet => [decoy, generate(packet, { protocolVersion: 5 })]))
        for (let at = 0; at < bytes.length; at += size) backlog.push(bytes.subarray(at, at + size))
        const found: number[][] = []
        backlog.acknowledgements.applyWith((...fields) => found.push(fields) > 0)
        const ofDeliveries = sent.filter(({ cmd }) => cmd !== 'pubrel')
        assert.deepEqual(
          found,
          ofDeliveries.map(({ cmd, messageId, reasonCode }) => [types[cmd], messageId, reasonCode]),
        )
      },
    )
    await fc.assert(property, { seed: 1 })
  })

  it('are sought only up to readAheadHeldBytesMax, and up to the ordinary limit once all backlogs reach their total', () => {
    const total = { bytes: 0 }
    const backlog = new InputBacklog(total, () => {})
    const chunk = Buffer.alloc(limits.readAheadBytesMax, 0xff)
    backlog.push(chunk)
    assert.deepEqual([backlog.isFull, backlog.isExhausted], [true, false])
    total.bytes += limits.readAheadHeldBytesTotalMax
    assert.equal(backlog.isExhausted, true)
    total.bytes -= limits.readAheadHeldBytesTotalMax
    for (let bytes = 0; bytes < limits.readAheadHeldBytesMax; bytes += chunk.length) backlog.push(chunk)
    assert.equal(backlog.isExhausted, true)
  })
})
