import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import type { ByteStream } from '../../core/ports/byte-stream.ts'
import { listen } from '../../src/listeners/listen.ts'
import type { ListenerOptions, TlsOptions } from '../../src/listeners/listener.ts'
import { NativeStream } from '../../src/listeners/native/native-stream.ts'
import { socketInternals } from '../../src/system/socket-internals.ts'
import { byteStreamContract, type ByteStreamPair } from '../contract/byte-stream-contract.ts'
import { Certificates } from './support/certificates.ts'
import { testComponents } from './support/components.ts'
import { connectPeer } from './support/peers.ts'
import { describeBothModes } from './support/socket-modes.ts'
import { describeNative } from './support/tls-engines.ts'

const REMOTE = /^127\.0\.0\.1:\d+$/
const LOCAL = { host: '127.0.0.1', port: 0 }
const WEB_SOCKET = { ...LOCAL, path: '/mqtt', messageBytesMax: 1024 * 1024 }

describeBothModes('Listener streams', hasInternals => {
  let certificates: Certificates
  let tls: TlsOptions
  before(() => {
    certificates = new Certificates()
    tls = { ...certificates.make('server'), engine: 'node' }
  })
  after(() => certificates.remove())

  byteStreamContract('A TCP connection', REMOTE, () => connect({ ...LOCAL, protocol: 'mqtt' }))
  byteStreamContract('A TLS connection', REMOTE, () => connect({ ...LOCAL, protocol: 'mqtts', tls }))
  byteStreamContract('A WebSocket', REMOTE, () => connect({ ...WEB_SOCKET, protocol: 'ws' }))
  byteStreamContract('A secure WebSocket', REMOTE, () => connect({ ...WEB_SOCKET, protocol: 'wss', tls }))

  if (!hasInternals) return

  it('find the socket internals in this Node.js version', () => assert.ok(socketInternals.areAvailable))

  for (const protocol of ['mqtt', 'mqtts', 'ws', 'wss'] as const) testFinalInput(protocol, () => tls)

  it('share memory among the small chunks of several connections, and never overwrite one', async () => {
    const pairs = [
      await connect({ ...LOCAL, protocol: 'mqtt' }),
      await connect({ ...LOCAL, protocol: 'mqtts', tls }),
    ]
    const sent: Buffer[] = []
    const received: Uint8Array[] = []
    let arrival = Promise.withResolvers<void>()
    const onData = (chunk: Uint8Array): void => {
      received.push(chunk)
      arrival.resolve()
    }
    for (const { stream } of pairs) stream.listen({ onData, onDrain: () => {}, onClose: () => {} })
    for (let round = 0; round < 50; round++) {
      for (const { peer } of pairs) {
        const bytes = Buffer.alloc(300, sent.length)
        sent.push(bytes)
        arrival = Promise.withResolvers()
        peer.write(bytes)
        await arrival.promise
      }
    }
    for (const pair of pairs) await pair.close()
    assert.deepEqual(Buffer.concat(received), Buffer.concat(sent))
    const memory = [...new Set(received.map(chunk => chunk.buffer))]
    assert.ok(memory.length < 10, `${memory.length} allocations`)
    assert.ok(memory.every(({ byteLength }) => byteLength <= 8192))
  })
})

describeNative('Listener streams (native TLS)', () => {
  let certificates: Certificates
  let tls: TlsOptions
  before(() => {
    certificates = new Certificates()
    tls = { ...certificates.make('server'), engine: 'native' }
  })
  after(() => certificates.remove())

  byteStreamContract('A TLS connection', REMOTE, async () => {
    const pair = await connect({ ...LOCAL, protocol: 'mqtts', tls })
    assert.ok(pair.stream instanceof NativeStream)
    return pair
  })
  byteStreamContract('A secure WebSocket', REMOTE, () => connect({ ...WEB_SOCKET, protocol: 'wss', tls }))
  for (const protocol of ['mqtts', 'wss'] as const) testFinalInput(protocol, () => tls)
})

function testFinalInput(protocol: ListenerOptions['protocol'], tls: () => TlsOptions): void {
  for (const failing of ['read', 'write'] as const) {
    it(`deliver all input received on ${protocol} before a connection reset that a ${failing} detects`, async () => {
      const pair = await connect({ ...WEB_SOCKET, protocol, tls: tls() })
      const { stream, peer } = pair
      const closed = Promise.withResolvers<string | undefined>()
      let receivedBytes = 0
      stream.listen({
        onData: chunk => (receivedBytes += chunk.length),
        onDrain: () => {},
        onClose: closed.resolve,
      })
      stream.pause()
      for (let i = 0; i < 10; i++) {
        peer.write(Buffer.alloc(1000))
        await delay(1)
      }
      // No event loop turn runs between this write and `stream.write` below, so the byte is still in the kernel when that call fails.
      peer.write(Buffer.alloc(1))
      peer.reset()
      if (failing === 'write') stream.write(Buffer.from('too late'))
      await delay(20) // lets the error occur while the stream is paused; the test also passes if it occurs later
      stream.resume()
      assert.match((await closed.promise) ?? '', /ECONNRESET|EPIPE|^$/)
      assert.equal(receivedBytes, 10_001)
      await pair.close()
    })
  }
}

async function connect(options: ListenerOptions): Promise<ByteStreamPair> {
  const accepted = Promise.withResolvers<ByteStream>()
  const listener = await listen(options, testComponents(), stream => {
    stream.pause() // The stream has no listener yet, so keep it paused while the peer connects.
    accepted.resolve(stream)
  })
  const peer = await connectPeer(listener.url)
  const stream = await accepted.promise
  stream.resume()
  return {
    stream,
    peer,
    close: async () => {
      peer.reset()
      await listener.close()
    },
  }
}
