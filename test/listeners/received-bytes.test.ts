/** Checks that no received byte is dropped, on every listener type, with and without workers, PROXY and rate limits. */
import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { generate, parser, type Packet, type PacketCmd } from 'mqtt-packet'
import type { ByteStreamPeer } from '../contract/byte-stream-contract.ts'
import { RawClient } from '../support/raw-client.ts'
import { Certificates } from './support/certificates.ts'
import { connectPeer } from './support/peers.ts'
import { BrokerProcess, strictBarrierFlags } from '../support/broker-process.ts'

const PUBLISHES_PER_SECOND = 100
/** Payloads of a burst that the rate limit delays by half a second. */
const BURST = Array.from({ length: 150 }, (_, index) => String(index))
const PROXY_HEADER = Buffer.from('PROXY TCP4 203.0.113.7 10.0.0.1 4711 1883\r\n')
const DISCONNECT = generate({ cmd: 'disconnect' })

const setups = [
  { title: 'one process', workers: 1, isLimited: false },
  { title: 'one process with a rate limit', workers: 1, isLimited: true },
  { title: 'two workers', workers: 2, isLimited: false },
  { title: 'two workers with a rate limit', workers: 2, isLimited: true },
]

interface Endpoint {
  readonly url: string
  readonly header: Buffer | undefined
}

for (const { title, workers, isLimited } of setups) {
  describe(`A node (${title}) on TCP, TLS, WebSocket and secure WebSocket listeners, with and without PROXY`, function () {
    this.timeout(60_000)
    let certificates: Certificates
    let dataDir: string
    let node: BrokerProcess
    let endpoints: Endpoint[]
    let clientCount = 0
    const peers: ByteStreamPeer[] = []

    before(async () => {
      certificates = new Certificates()
      const tls = certificates.make('server')
      const kinds = [undefined, tls, { ...tls, engine: 'node' }].flatMap(tls => [{ tls }, { tls, ws: {} }])
      const listeners = [[], ['127.0.0.1']]
        .flatMap(proxyProtocol => kinds.map(kind => ({ ...kind, proxyProtocol })))
        .map((listener, index) => ({ ...listener, name: `l${index}`, host: '127.0.0.1', port: 0 }))
      dataDir = await mkdtemp(join(tmpdir(), 'grapevine-bytes-'))
      const flags = {
        ...strictBarrierFlags,
        'node.workers': String(workers),
        'mqtt.listeners': JSON.stringify(listeners),
        'limits.publishesPerSecond': String(isLimited ? PUBLISHES_PER_SECOND : 0),
      }
      node = BrokerProcess.withFlags(dataDir, flags)
      await node.untilReady()
      endpoints = (await node.listenerUrls())
        .slice(1)
        .map((url, index) => ({ url, header: index < kinds.length ? undefined : PROXY_HEADER }))
      assert.equal(endpoints.length, listeners.length)
    })
    afterEach(() => {
      for (const peer of peers.splice(0)) if (!peer.isClosed) peer.reset()
    })
    after(async () => {
      await node.stop()
      await rm(dataDir, { recursive: true })
      certificates.remove()
    })

    /** Runs `test` concurrently on each endpoint, each time with a new client id. */
    async function onEach(test: (client: Client) => Promise<void>, among = endpoints): Promise<void> {
      await Promise.all(
        among.map(async ({ url, header }) => {
          const id = `c${clientCount++}`
          const subscriber = await RawClient.open(node.mqttPort, 4)
          try {
            await subscriber.connect({ clientId: `${id}-subscriber` })
            await subscriber.subscribe(id)
            const peer = await connectPeer(url, header)
            peers.push(peer)
            await test(new Client(id, peer, subscriber, node.mqttPort))
          } catch (error) {
            throw new Error(`${url}${header ? ' with PROXY' : ''}: ${String(error)}`, { cause: error })
          } finally {
            await subscriber.drop()
          }
        }),
      )
    }

    it('processes packets that arrive one byte at a time', () =>
      onEach(async client => {
        for (const byte of Buffer.concat([client.connect, client.publish(['a', 'b'], 1)])) {
          client.peer.write(Buffer.of(byte))
          await delay(1)
        }
        await client.receive('puback', 2)
        await client.expectDelivered(['a', 'b'])
      }))

    it('processes packets that a client sends after CONNECT without waiting for CONNACK', () =>
      onEach(async client => {
        client.peer.write(client.connect)
        for (const payload of BURST) {
          client.peer.write(client.publish([payload], 1))
          await new Promise(setImmediate)
        }
        await client.receive('puback', BURST.length)
        await client.expectDelivered(BURST)
      }))

    for (const qos of [0, 1] as const) {
      for (const close of ['end', 'reset'] as const) {
        const how = close === 'end' ? 'closes' : 'resets'
        it(`delivers a QoS ${qos} burst and discards the will when the client sends DISCONNECT and ${how} the connection`, () =>
          onEach(async client => {
            client.peer.write(client.connect)
            await client.receive('connack')
            client.peer.write(Buffer.concat([client.publish(BURST, qos), DISCONNECT]))
            while (client.peer.pendingBytes > 0) await new Promise(setImmediate)
            client.peer[close]()
            await client.expectDelivered(BURST)
            await client.expectNoWill()
          }))
      }
    }

    it('delivers the messages of a client that closes without waiting for CONNACK', () =>
      onEach(async client => {
        client.peer.write(Buffer.concat([client.connect, client.publish(BURST, 0), DISCONNECT]))
        client.peer.end()
        await client.expectDelivered(BURST)
        await client.expectNoWill()
      }))

    it('publishes the will after the last message when the client closes without DISCONNECT', () =>
      onEach(async client => {
        client.peer.write(Buffer.concat([client.connect, client.publish(BURST, 0)]))
        client.peer.end()
        await client.expectDelivered([...BURST, 'will'])
      }))

    it('acknowledges every message of a client that has half-closed its TCP or TLS connection', () =>
      onEach(
        async client => {
          client.peer.write(Buffer.concat([client.connect, client.publish(BURST, 1)]))
          client.peer.end()
          await client.receive('puback', BURST.length)
        },
        endpoints.filter(({ url }) => url.startsWith('mqtt')),
      ))

    if (isLimited) {
      it('answers PINGREQ ahead of the throttled messages that precede it', () =>
        onEach(async client => {
          const ping = generate({ cmd: 'pingreq' })
          client.peer.write(Buffer.concat([client.connect, client.publish(BURST, 1), ping]))
          const received = await client.receive('puback', BURST.length)
          assert.ok(received.slice(0, received.lastIndexOf('puback')).includes('pingresp'))
        }))
    }
  })
}

/** An MQTT 3.1.1 publisher whose topic and will topic are its client id, paired with a subscriber to that topic. */
class Client {
  readonly peer: ByteStreamPeer
  readonly connect: Buffer
  readonly #id: string
  readonly #subscriber: RawClient
  readonly #plainPort: number
  #messageId = 0

  constructor(id: string, peer: ByteStreamPeer, subscriber: RawClient, plainPort: number) {
    this.#id = id
    this.peer = peer
    this.#subscriber = subscriber
    this.#plainPort = plainPort
    const will = { topic: id, payload: Buffer.from('will'), qos: 0 as const, retain: false }
    this.connect = generate({ cmd: 'connect', protocolVersion: 4, clientId: id, clean: true, will })
  }

  publish(payloads: readonly string[], qos: 0 | 1): Buffer {
    const packet = { cmd: 'publish', topic: this.#id, qos, dup: false, retain: false } as const
    return Buffer.concat(
      payloads.map(payload => generate({ ...packet, payload, messageId: ++this.#messageId })),
    )
  }

  /** Waits for `count` packets of type `cmd`. Returns the types of all packets received. */
  async receive(cmd: PacketCmd, count = 1): Promise<PacketCmd[]> {
    for (;;) {
      const received: PacketCmd[] = []
      parser()
        .on('packet', (packet: Packet) => received.push(packet.cmd))
        .parse(this.peer.received())
      const found = received.filter(each => each === cmd).length
      if (found >= count) return received
      assert.ok(!this.peer.isClosed, `closed after ${found} of ${count} ${cmd} packets`)
      await new Promise<void>(resolve => (this.peer.onChange = resolve))
    }
  }

  async expectDelivered(payloads: readonly string[]): Promise<void> {
    for (const payload of payloads)
      assert.equal(String((await this.#subscriber.take('publish')).payload), payload)
  }

  /** Asserts that no will was published: reconnects, publishes a marker and expects it as the next message. */
  async expectNoWill(): Promise<void> {
    const next = await RawClient.open(this.#plainPort, 4)
    await next.connect({ clientId: this.#id })
    next.publish(this.#id, 'marker')
    await this.expectDelivered(['marker'])
    await next.disconnect()
  }
}
