import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { generate } from 'mqtt-packet'
import type { ByteStream } from '../../core/ports/byte-stream.ts'
import { configSchema, type NodeConfigInput } from '../../src/config/schema.ts'
import { listen } from '../../src/listeners/listen.ts'
import { keepAliveProbes } from '../../src/listeners/tcp-keep-alive.ts'
import { listenerOptions } from '../../src/node/wiring/listener-options.ts'
import { MqttHarness } from '../mqtt/support/mqtt-harness.ts'
import { until } from '../support/polling.ts'
import { Certificates } from './support/certificates.ts'
import { testComponents } from './support/components.ts'
import { connectPeer } from './support/peers.ts'
import { upgradeRequest } from './support/raw-http.ts'
import { describeNative } from './support/tls-engines.ts'

type MqttSection = NonNullable<NodeConfigInput['mqtt']>

const LOCAL = { host: '127.0.0.1', port: 0 }
const connectPacket = (keepalive: number) =>
  generate({ cmd: 'connect', clientId: 'device', protocolVersion: 4, keepalive })

/** Call inside `describe`. Serves one real listener with a broker that runs in virtual time. */
function realListeners() {
  const closers: (() => unknown)[] = []
  afterEach(() => Promise.all(closers.splice(0).map(close => close())))
  return async (section: MqttSection) => {
    const { mqtt } = configSchema.parse({ mqtt: { ...LOCAL, ...section } })
    const harness = new MqttHarness({ keepAliveMax: mqtt.keepAliveMax })
    const streams: ByteStream[] = []
    const listener = await listen(listenerOptions({ mqtt }).at(-1)!, testComponents(), stream => {
      streams.push(stream)
      closers.push(() => stream.destroy())
      harness.broker.sessions.accept(stream)
    })
    closers.push(() => listener.close())
    /** Waits for real input and output, while the broker's deferred work runs. */
    const whenTrue = (condition: () => boolean) => until(async () => (await harness.settle(), condition()))
    return { url: listener.url, clock: harness.clock, streams, whenTrue }
  }
}

describe('keepAliveProbes', () => {
  it('starts after five minutes, or after the shorter of the times that an operator has set', () => {
    assert.deepEqual(keepAliveProbes(0, 7200), { idleSeconds: 300, intervalSeconds: 30, count: 5 })
    const idleSeconds = (keepAliveMax: number, system: number) =>
      keepAliveProbes(keepAliveMax, system).idleSeconds
    assert.deepEqual(
      [idleSeconds(9000, 7200), idleSeconds(0, 9000), idleSeconds(60, 20), idleSeconds(20, 60)],
      [9000, 9000, 20, 20],
    )
  })

  it('stays within the range that the kernel accepts', () => {
    assert.equal(keepAliveProbes(65_535, 7200).idleSeconds, 32_767)
    assert.equal(keepAliveProbes(1, 7200).intervalSeconds, 1)
  })
})

;(existsSync('/proc/net/tcp') ? describe : describe.skip)('TCP keep-alive', () => {
  const serve = realListeners()
  let certificates: Certificates
  let files: { certFile: string; keyFile: string }
  before(() => {
    certificates = new Certificates()
    const { certFile, keyFile } = certificates.make('server')
    files = { certFile, keyFile }
  })
  after(() => certificates.remove())

  /** Connects an MQTT 3.1.1 client, and returns the seconds until the kernel's first probe, or undefined if it sends none. */
  async function probeDelayOf(section: MqttSection, keepAlive: number): Promise<number | undefined> {
    const { url, streams, whenTrue } = await serve(section)
    const peer = await connectPeer(url)
    peer.write(connectPacket(keepAlive))
    await whenTrue(() => peer.received().length > 0)
    const hex = (address: string) => Number(address.split(':').at(-1)).toString(16).padStart(4, '0')
    const row = new RegExp(
      `:${hex(new URL(url).port)} \\w+:${hex(streams[0]!.remote)} 01 \\S+ (\\d+):(\\w+)`,
      'i',
    )
    let [, timer, hundredths = ''] = [] as string[]
    // Timer 1 is the retransmission of CONNACK, which hides the keep-alive timer, 2.
    await until(() => {
      ;[, timer, hundredths = ''] = row.exec(readFileSync('/proc/net/tcp', 'utf8')) ?? []
      return timer === '00' || timer === '02'
    })
    peer.reset()
    return timer === '02' ? Number.parseInt(hundredths, 16) / 100 : undefined
  }

  function itProbes(name: string, section: () => MqttSection): void {
    it(`probes a ${name} client only if it has no keep-alive`, async () => {
      assert(((await probeDelayOf(section(), 0)) ?? 0) > 0)
      assert.equal(await probeDelayOf(section(), 60), undefined)
    })
  }

  itProbes('TCP', () => ({}))
  itProbes('TLS', () => ({ tls: { ...LOCAL, ...files, engine: 'node' } }))
  itProbes('WebSocket', () => ({ ws: LOCAL }))
  itProbes('secure WebSocket', () => ({ wss: LOCAL, tls: { ...files, engine: 'node' } }))
  describeNative('with the native engine', () => {
    itProbes('TLS', () => ({ tls: { ...LOCAL, ...files, engine: 'native' } }))
    itProbes('secure WebSocket', () => ({ wss: LOCAL, tls: { ...files, engine: 'native' } }))
  })

  it('enforces mqtt.keepAliveMax on an MQTT 3 client, which cannot be told a shorter keep-alive', async () => {
    assert(((await probeDelayOf({ keepAliveMax: 40 }, 3600)) ?? Infinity) <= 40)
    assert.equal(await probeDelayOf({ keepAliveMax: 40 }, 40), undefined)
  })
})

describe('a WebSocket client', () => {
  const serve = realListeners()
  const CONNACK = '820420020000'
  const PUBACK = '820440020001'

  /** Frames a payload of less than 126 bytes, with a mask of zeros. */
  const frameOf = (payload: Buffer) => Buffer.from([0x82, 0x80 | payload.length, 0, 0, 0, 0, ...payload])
  const publishFrame = frameOf(
    generate({
      cmd: 'publish',
      topic: 't',
      payload: 'x'.repeat(90),
      qos: 1,
      messageId: 1,
      dup: false,
      retain: false,
    }),
  )

  async function connectRaw(keepAlive: number, section: MqttSection = {}, headers = {}) {
    const served = await serve({ ws: LOCAL, ...section })
    const socket = connect({ host: LOCAL.host, port: Number(new URL(served.url).port), noDelay: true })
    socket.on('error', () => undefined).write(upgradeRequest('/mqtt', headers))
    await once(socket, 'data')
    let received = ''
    socket.on('data', (chunk: Buffer) => (received += chunk.toString('hex')))
    socket.write(frameOf(connectPacket(keepAlive)))
    await served.whenTrue(() => received === CONNACK)
    /** Returns the frames between CONNACK and the first PUBACK, in hexadecimal. */
    const framesBeforePuback = async (): Promise<string> => {
      await served.whenTrue(() => received.endsWith(PUBACK))
      return received.slice(CONNACK.length, -PUBACK.length)
    }
    return { ...served, socket, framesBeforePuback }
  }

  it('is not timed out while one frame arrives for longer than its keep-alive', async () => {
    const { socket, clock, streams, whenTrue, framesBeforePuback } = await connectRaw(2)
    let bufferedBytes = 0
    for (let at = 0; at < 100; at += 20) {
      socket.write(publishFrame.subarray(at, at + 20))
      await whenTrue(() => streams[0]!.bufferedInputBytes! > bufferedBytes)
      bufferedBytes = streams[0]!.bufferedInputBytes!
      await clock.advance(2000)
    }
    socket.write(publishFrame.subarray(100))
    assert.equal(await framesBeforePuback(), '')
  })

  it('is timed out if its frame stalls', async () => {
    const { socket, clock, streams, whenTrue } = await connectRaw(2)
    socket.write(publishFrame.subarray(0, 20))
    await whenTrue(() => streams[0]!.bufferedInputBytes! > 0)
    const closeFrame = once(socket, 'data') as Promise<[Buffer]>
    await clock.advance(5000)
    assert.equal((await closeFrame)[0][0], 0x88)
  })

  const pahoJavaKey = { 'Sec-WebSocket-Key': btoa('0f8fad5b-d9cb-46') }
  const heartbeats = [
    ['gets two pongs in an idle minute, which a proxy would end', {}, {}, '8a008a00'],
    [
      'gets empty messages instead if it is Paho for Java, which fails on a pong',
      {},
      pahoJavaKey,
      '82008200',
    ],
    ['gets no heartbeat if mqtt.webSocketHeartbeatMs is 0', { webSocketHeartbeatMs: 0 }, {}, ''],
  ] as const
  for (const [title, section, headers, frames] of heartbeats)
    it(title, async () => {
      const { socket, clock, framesBeforePuback } = await connectRaw(600, section, headers)
      await clock.advance(59_000)
      socket.write(publishFrame)
      assert.equal(await framesBeforePuback(), frames)
    })

  it('gets no heartbeat while it receives other output', async () => {
    const { socket, clock, whenTrue, framesBeforePuback } = await connectRaw(20)
    for (let round = 0; round < 3; round++) {
      await clock.advance(20_000)
      const { bytesRead } = socket
      socket.write(frameOf(generate({ cmd: 'pingreq' })))
      await whenTrue(() => socket.bytesRead > bytesRead)
    }
    socket.write(publishFrame)
    assert.equal(await framesBeforePuback(), '8202d000'.repeat(3))
  })
})
