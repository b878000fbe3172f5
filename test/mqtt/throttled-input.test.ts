import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { generate, type IConnectPacket } from 'mqtt-packet'
import { configSchema } from '../../src/config/schema.ts'
import { limits } from '../../core/limits.ts'
import { InputBacklog } from '../../src/mqtt/connection/input-backlog.ts'
import { reason } from '../../src/mqtt/reason-codes.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const BURST = Array.from({ length: 100 }, (_, index) => String(index))
const will = { topic: 'a', payload: Buffer.from('will'), qos: 0, retain: false } as const

function publish(payload: string | Buffer, qos: 0 | 1 | 2 = 0, messageId = 1): Buffer {
  return generate({ cmd: 'publish', topic: 'a', payload, qos, messageId, dup: false, retain: false })
}

describe('Input of a throttled client', () => {
  let harness: MqttHarness
  let subscriber: MemoryClient

  beforeEach(async () => {
    const config = configSchema.parse({ limits: { publishesPerSecond: 10 } })
    harness = new MqttHarness({ limits: config.limits, receiveMax: config.mqtt.receiveMax })
    subscriber = await harness.connect('subscriber')
    await harness.subscribe(subscriber, 'a', 0)
  })

  const delivered = (): string[] => subscriber.of('publish').map(({ payload }) => String(payload))

  async function sendBurst(qos: 0 | 1 | 2, options: Partial<IConnectPacket> = {}): Promise<MemoryClient> {
    const client = await harness.connect('publisher', { will, ...options }, 4)
    for (const [index, payload] of BURST.entries()) client.sendBytes(publish(payload, qos, index + 1))
    return client
  }

  it('does not expire the keep-alive on either side: each PINGREQ is answered at once, and only once', async () => {
    const client = await sendBurst(0, { keepalive: 2 })
    for (let pings = 1; pings <= 6; pings++) {
      client.send({ cmd: 'pingreq' })
      await harness.settle()
      assert.equal(client.of('pingresp').length, pings)
      await harness.clock.advance(2000)
    }
    assert.deepEqual([delivered(), client.of('pingresp').length, client.isClosed], [BURST, 6, false])
  })

  it('stays throttled after the client has left', async () => {
    const client = await sendBurst(1)
    client.send({ cmd: 'disconnect' })
    client.vanish()
    await harness.clock.advance(2000)
    assert.ok(delivered().length < 40)
    await harness.clock.advance(10_000)
    assert.deepEqual([delivered(), harness.broker.sessions.connectionCount], [BURST, 1])
  })

  for (const qos of [0, 1] as const) {
    it(`is published at QoS ${qos} before the next connection takes over, without the will if the client sent DISCONNECT`, async () => {
      const client = await sendBurst(qos)
      client.send({ cmd: 'disconnect' })
      client.vanish()
      const next = await harness.connect('publisher', {}, 4)
      next.sendBytes(publish('next'))
      await harness.settle()
      assert.deepEqual(delivered(), BURST)
      await harness.clock.advance(10_000) // the new connection repays the burst
      assert.deepEqual(delivered(), [...BURST, 'next'])
    })
  }

  it('is published before the will when a client that sent no DISCONNECT is taken over', async () => {
    await sendBurst(0)
    await harness.connect('publisher')
    assert.deepEqual(delivered(), [...BURST, 'will'])
  })

  it('is left for the client to resend at QoS 2 on a takeover', async () => {
    const client = await sendBurst(2)
    client.send({ cmd: 'disconnect' })
    await harness.connect('publisher')
    assert.deepEqual(delivered(), BURST.slice(0, 11))
  })

  it('is published before the node stops', async () => {
    const client = await sendBurst(0)
    client.send({ cmd: 'disconnect' })
    harness.broker.stop()
    assert.equal(harness.broker.stats.publishesReceived, BURST.length)
    assert.equal(harness.broker.stats.willsPublished, 0)
  })

  it('is published before a draining node redirects the client', async () => {
    await sendBurst(0)
    const [, connection] = harness.broker.sessions.connections
    connection?.disconnect(reason.useAnotherServer, 'the node is draining')
    await harness.settle()
    assert.deepEqual(delivered(), [...BURST, 'will'])
  })

  it('is discarded when an operator disconnects the client', async () => {
    await sendBurst(0)
    harness.broker.sessions.disconnectMatching(({ clientId }) => clientId === 'publisher')
    await harness.clock.advance(20_000)
    assert.deepEqual(delivered(), [...BURST.slice(0, 11), 'will'])
  })

  it('is buffered only up to a limit, at which the socket is paused until the backlog drains', async () => {
    const client = await sendBurst(0)
    const large = publish(Buffer.alloc(limits.readAheadBytesMax / 4))
    assert.equal(client.isPaused, false)
    for (let i = 0; i < 8; i++) client.sendBytes(large)
    assert.equal(client.isPaused, true)
    await harness.clock.advance(20_000)
    assert.deepEqual([delivered().length, client.isPaused], [BURST.length + 8, false])
  })
})

describe('InputBacklog (bytes read from a throttled client but not yet processed)', () => {
  it('finds the DISCONNECT and the preceding PINGREQs however the input is chunked, and ignores such bytes inside a payload', async () => {
    const ping = generate({ cmd: 'pingreq' })
    const decoy = fc.nat(200).map(count => publish(Buffer.from('c000e000'.repeat(count), 'hex')))
    const packets = fc.array(fc.oneof(fc.constant(ping), decoy))
    const property = fc.property(
      packets,
      fc.constantFrom(0, 4),
      fc.integer({ min: 1, max: 300 }),
      (sent, reasonCode, size) => {
        let pings = 0
        const backlog = new InputBacklog({ bytes: 0 }, () => pings++)
        const disconnect = generate({ cmd: 'disconnect', reasonCode }, { protocolVersion: 5 })
        const bytes = Buffer.concat([...sent, disconnect, ping])
        for (let at = 0; at < bytes.length; at += size) backlog.push(bytes.subarray(at, at + size))
        assert.equal(pings, sent.filter(packet => packet === ping).length)
        assert.equal(backlog.hasNormalDisconnect, reasonCode === 0)
      },
    )
    await fc.assert(property, { seed: 1 })
  })

  it('is full at readAheadBytesMin while all backlogs together exceed readAheadBytesTotalMax', () => {
    const total = { bytes: 0 }
    const [small, large] = [new InputBacklog(total, () => {}), new InputBacklog(total, () => {})]
    small.push(publish(Buffer.alloc(limits.readAheadBytesMin)))
    assert.equal(small.isFull, false)
    large.push(publish(Buffer.alloc(limits.readAheadBytesTotalMax)))
    assert.equal(small.isFull, true)
    large.clear()
    assert.equal(small.isFull, false)
  })
})
