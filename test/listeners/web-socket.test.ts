import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { connect as connectTls, type ConnectionOptions, type TLSSocket } from 'node:tls'
import { WebSocket } from 'ws'
import type { ByteStream } from '../../core/ports/byte-stream.ts'
import { listen } from '../../src/listeners/listen.ts'
import type { Listener, TlsOptions } from '../../src/listeners/listener.ts'
import { Certificates } from './support/certificates.ts'
import { testComponents } from './support/components.ts'
import { rawHttp, upgradeRequest } from './support/raw-http.ts'
import { describeBothEngines, type TlsEngine } from './support/tls-engines.ts'

const MESSAGE_BYTES_MAX = 64 * 1024

const TRUSTING = { rejectUnauthorized: false }

describe('WebSocket listener', () => webSocketTests(undefined))
describeBothEngines('Secure WebSocket listener', webSocketTests)

/** Without an engine, the listener has no TLS. */
function webSocketTests(engine: TlsEngine | undefined): void {
  const protocol = engine === undefined ? 'ws' : 'wss'
  let certificates: Certificates
  let tls: TlsOptions
  let listener: Listener
  let port: number
  let streams: ByteStream[]
  let received: string
  let closed: PromiseWithResolvers<string | undefined>
  let clients: (WebSocket | Socket)[]

  before(() => {
    certificates = new Certificates()
    tls = { ...certificates.make('server'), engine: engine ?? 'auto' }
  })
  after(() => certificates.remove())

  beforeEach(async () => {
    streams = []
    clients = []
    received = ''
    closed = Promise.withResolvers()
    listener = await listen(
      { protocol, tls, host: '127.0.0.1', port: 0, path: '/mqtt', messageBytesMax: MESSAGE_BYTES_MAX },
      testComponents(),
      stream => {
        streams.push(stream)
        stream.listen({
          onData: chunk => {
            received += Buffer.from(chunk).toString()
            if (received.endsWith('?')) stream.write(Buffer.from('answer'))
          },
          onDrain: () => {},
          onClose: closed.resolve,
        })
      },
    )
    port = Number(new URL(listener.url).port)
  })
  afterEach(async () => {
    for (const client of clients) {
      if (client instanceof WebSocket) client.terminate()
      else client.destroy()
    }
    await listener.close()
  })

  function dialTls(options: ConnectionOptions = {}): TLSSocket {
    return connectTls({ host: '127.0.0.1', port, ...TRUSTING, ...options })
  }

  function dial(): Socket {
    return engine === undefined ? connect(port, '127.0.0.1') : dialTls()
  }

  function open(subprotocols: string[] = ['mqtt'], path = '/mqtt'): WebSocket {
    const client = new WebSocket(`${protocol}://127.0.0.1:${port}${path}`, subprotocols, TRUSTING)
    clients.push(client)
    return client
  }

  it('reports its URL', () => {
    assert.equal(listener.url, `${protocol}://${listener.address}/mqtt`)
  })

  it('[MQTT-6.0.0-4] picks the subprotocol mqtt', async () => {
    const client = open(['other', 'mqttv3.1', 'mqtt'])
    await once(client, 'open')
    assert.equal(client.protocol, 'mqtt')
  })

  it('accepts clients that offer only mqttv3.1', async () => {
    const client = open(['mqttv3.1'])
    await once(client, 'open')
    assert.equal(client.protocol, 'mqttv3.1')
  })

  for (const offered of [undefined, 'other', 'MQTT', 'mqtt2', '"mqtt"']) {
    it(`[MQTT-6.0.0-3] refuses a client that offers ${offered ?? 'no subprotocol'}`, async () => {
      const answer = await rawHttp(dial(), upgradeRequest('/mqtt', { 'Sec-WebSocket-Protocol': offered }))
      assert.match(answer, /^HTTP\/1\.1 400 /)
      assert.match(answer, /\r\n\r\n.*subprotocol.*\n$/)
      assert.equal(streams.length, 0)
    })
  }

  it('ignores a query string, and responds 404 to another path', async () => {
    await once(open(['mqtt'], '/mqtt?token=1'), 'open')
    assert.match(await rawHttp(dial(), upgradeRequest('/other')), /^HTTP\/1\.1 404 [^]*\/mqtt\.\n$/)
    assert.equal(streams.length, 1)
  })

  it('accepts any path when configured with *', async () => {
    const any = await listen(
      { protocol, tls, host: '127.0.0.1', port: 0, path: '*', messageBytesMax: MESSAGE_BYTES_MAX },
      testComponents(),
      stream => streams.push(stream),
    )
    assert.equal(any.url, `${protocol}://${any.address}`)
    for (const path of ['/', '/ws?token=1']) {
      const client = new WebSocket(any.url + path, ['mqtt'], TRUSTING)
      clients.push(client)
      await once(client, 'open')
    }
    await any.close()
    assert.equal(streams.length, 2)
  })

  it('responds 426 with a one-line explanation to plain HTTP, and closes', async () => {
    const answer = await rawHttp(dial(), 'GET / HTTP/1.1\r\nHost: localhost\r\n\r\n')
    assert.match(answer, /^HTTP\/1\.1 426 Upgrade Required\r\n/)
    assert.match(answer, /\r\nUpgrade: websocket\r\n/)
    assert.match(answer, /This port speaks MQTT over WebSocket\.\n/)
  })

  it('accepts 30 KB of cookies, and answers 431 to headers above 64 KiB', async () => {
    const client = new WebSocket(listener.url, 'mqtt', {
      ...TRUSTING,
      headers: { Cookie: `a=${'x'.repeat(30_000)}` },
    })
    clients.push(client)
    await once(client, 'open')
    const answer = await rawHttp(dial(), upgradeRequest('/mqtt', { Cookie: `a=${'x'.repeat(66_000)}` }))
    assert.match(answer, /^HTTP\/1\.1 431 /)
  })

  it('responds 400 to input that is not HTTP', async () => {
    assert.match(
      await rawHttp(dial(), '\x10\x0c\x00\x04MQTT\x04\x02\x00\x3c\x00\x00\r\n\r\n'),
      /^HTTP\/1\.1 400 /,
    )
  })

  it('does not compress, whatever extensions are offered', async () => {
    for (const offer of ['permessage-deflate', 'constructor', '__proto__', 'permessage-deflate; =;', ',;,']) {
      const socket = dial()
      clients.push(socket)
      socket.write(upgradeRequest('/mqtt', { 'Sec-WebSocket-Extensions': offer }))
      const [answer] = (await once(socket, 'data')) as [Buffer]
      assert.match(answer.toString('latin1'), /^HTTP\/1\.1 101 /, offer)
      assert.doesNotMatch(answer.toString('latin1'), /Sec-WebSocket-Extensions/i)
    }
    const client = open()
    await once(client, 'open')
    client.send(Buffer.from('?'))
    assert.equal(String((await once(client, 'message'))[0]), 'answer')
  })

  it('delivers a message that arrives in the same segment as the upgrade request', async () => {
    const socket = dial()
    clients.push(socket)
    socket.write(Buffer.concat([Buffer.from(upgradeRequest('/mqtt')), frame(0x82, Buffer.from('early?'))]))
    let answer = ''
    while (!answer.endsWith('answer')) answer += String((await once(socket, 'data'))[0])
    assert.equal(received, 'early?')
  })

  it('[MQTT-6.0.0-1] closes the connection with status 1003 on a text message', async () => {
    const client = open()
    await once(client, 'open')
    client.send(Buffer.from('binary '))
    client.send('text')
    client.send(Buffer.from('more'))
    assert.equal((await once(client, 'close'))[0], 1003)
    assert.match((await closed.promise) ?? '', /text/)
    assert.equal(received, 'binary ')
  })

  it('[MQTT-6.0.0-2] ignores message and fragment boundaries', async () => {
    const client = open()
    await once(client, 'open')
    client.send(Buffer.from('a'))
    client.send(Buffer.from('b'), { fin: false })
    client.send(Buffer.alloc(0), { fin: false })
    client.send(Buffer.from('c'), { fin: true })
    client.send(Buffer.from('d?'))
    await once(client, 'message')
    assert.equal(received, 'abcd?')
  })

  it('closes with 1009 on a message that is too large', async () => {
    const client = open()
    await once(client, 'open')
    client.send(Buffer.alloc(MESSAGE_BYTES_MAX + 1))
    assert.equal((await once(client, 'close'))[0], 1009)
    assert.ok((await closed.promise) !== undefined)
    assert.equal(received, '')
  })

  it('closes the connection on an unmasked client frame', async () => {
    const socket = dial()
    clients.push(socket)
    socket.write(upgradeRequest('/mqtt'))
    await once(socket, 'data')
    socket.resume().write(Buffer.from([0x82, 0x01, 0x41])) // not masked
    const gone = once(socket, 'close')
    assert.match((await closed.promise) ?? '', /MASK/)
    await gone
  })

  it('answers pings', async () => {
    const client = open()
    await once(client, 'open')
    client.ping('hello')
    assert.equal(String((await once(client, 'pong'))[0]), 'hello')
  })

  it('closes the connection of a client that pings and never reads, before 1 MiB of pongs is buffered', async function () {
    this.timeout(20_000)
    const socket = dial()
    clients.push(socket)
    socket.write(upgradeRequest('/mqtt'))
    await once(socket, 'data')
    socket.pause().on('error', () => {})
    // `ws` allows 60 pending pongs, so a larger burst of pings would also close a client that reads.
    const pings = Array.from({ length: 50 }, () => frame(0x89, Buffer.alloc(125)))
    // The final message shows when the listener has read the burst.
    const burst = Buffer.concat([...pings, frame(0x82, Buffer.from('.'))])
    let isOpen = true
    void closed.promise.then(() => (isOpen = false))
    let bursts = 0
    let backlogBytes = 0
    while (isOpen) {
      if (received.length === bursts) {
        socket.write(burst)
        bursts++
      }
      await new Promise(setImmediate)
      backlogBytes = Math.max(backlogBytes, streams[0]?.pendingBytes ?? 0)
      assert.ok(backlogBytes < 1024 * 1024)
    }
    assert.ok(backlogBytes > 0, 'the connection closed before any pong was buffered')
  })

  it('drops connections that are not yet upgraded when it is closed, and keeps established WebSockets open', async () => {
    const client = open()
    await once(client, 'open')
    const idle = dial()
    await once(idle, engine === undefined ? 'connect' : 'secureConnect')
    idle.write('GET /mqtt HTTP/1.1\r\n')
    client.send(Buffer.from('?'))
    await once(client, 'message') // ensures that the listener has accepted `idle`
    await listener.close()
    await once(
      idle.resume().on('error', () => {}),
      'close',
    )
    client.send(Buffer.from('still?'))
    assert.equal(String((await once(client, 'message'))[0]), 'answer')
  })

  if (engine === undefined) return

  it('serves clients with the selected engine, and counts them until they close', async () => {
    const client = open()
    await once(client, 'open')
    assert.deepEqual(listener.tls?.connections, { native: 0, node: 0, [engine]: 1 })
    assert.equal(streams[0]?.localPort, port)
    client.close()
    assert.equal(await closed.promise, undefined)
    assert.deepEqual(listener.tls.connections, { native: 0, node: 0 })
  })

  it("serves an old device with Node's TLS", async () => {
    const socket = dialTls({ maxVersion: 'TLSv1.2', ciphers: 'ECDHE-ECDSA-AES128-SHA:ECDHE-RSA-AES128-SHA' })
    clients.push(socket)
    socket.write(upgradeRequest('/mqtt'))
    assert.match(String((await once(socket, 'data'))[0]), /^HTTP\/1\.1 101 /)
    assert.deepEqual(listener.tls?.connections, { native: 0, node: 1 })
  })

  it('selects HTTP/1.1 by ALPN, and refuses a client that offers only other protocols', async () => {
    const socket = dialTls({ ALPNProtocols: ['h2', 'http/1.1'] })
    const other = dialTls({ ALPNProtocols: ['h2'] })
    clients.push(socket, other)
    await Promise.all([
      once(socket, 'secureConnect'),
      assert.rejects(once(other, 'secureConnect'), /no application protocol/),
    ])
    assert.equal(socket.alpnProtocol, 'http/1.1')
  })
}

/** A masked frame with an all-zero mask. */
function frame(head: number, payload: Buffer): Buffer {
  return Buffer.concat([Buffer.from([head, 0x80 | payload.length, 0, 0, 0, 0]), payload])
}
