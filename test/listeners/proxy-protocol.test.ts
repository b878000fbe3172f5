import assert from 'node:assert/strict'
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { mock } from 'node:test'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect as connectTls } from 'node:tls'
import { generate } from 'mqtt-packet'
import WebSocket from 'ws'
import { freePorts } from '../../bench/peers/free-ports.ts'
import type { AccessHooks } from '../../src/auth/access-hooks.ts'
import { limits } from '../../core/limits.ts'
import { parseProxyHeader } from '../../src/listeners/proxy-header.ts'
import { Authority } from '../support/authority.ts'
import { startBroker, type TestBroker } from '../support/broker.ts'
import { describeBothModes } from './support/socket-modes.ts'

const SIGNATURE = '0d0a0d0a000d0a515549540a'
const hex = (text: string): Buffer => Buffer.from(SIGNATURE + text, 'hex')
const V1 = Buffer.from('PROXY TCP4 203.0.113.7 10.0.0.1 4711 1883\r\n')
const V1_IPV6 = Buffer.from('PROXY TCP6 2001:db8::7 2001:db8::1 4711 1883\r\n')
const V2 = hex('2111000ccb0071070a0000011267075b')
const V2_IPV6 = hex(`2121002420010db8000000000000000000000007${'00'.repeat(16)}1267075b`)
/** A header with a TLV after the addresses, which the parser must skip. */
const V2_MORE = hex('21110010cb0071070a0000011267075b04000142')
const [IPV4, IPV6] = ['203.0.113.7:4711', '2001:db8::7:4711']
const CONNECT = generate({
  cmd: 'connect',
  protocolId: 'MQTT',
  protocolVersion: 4,
  clientId: 'a',
  clean: true,
})
/** A trusted proxy address. Direct clients connect from 127.0.0.1. */
const BALANCER = '127.0.0.9'

describeBothModes('PROXY protocol', () => {
  let broker: TestBroker
  let directory = ''
  /** The remote addresses passed to the `authenticate` hook. */
  let remotes: string[]
  const access: AccessHooks = {
    authenticate: ({ remote }) => {
      remotes.push(remote)
      return true
    },
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-proxy-'))
    const { certFile, keyFile } = new Authority(directory, 'home').issue('/CN=localhost')
    broker = await startBroker({
      access,
      mqtt: {
        proxyProtocol: ['127.0.0.8/29'],
        tls: { host: '127.0.0.1', port: 0, certFile, keyFile },
        wss: { host: '127.0.0.1', port: 0 },
      },
    })
  })
  after(async () => {
    await broker.stop()
    await rm(directory, { recursive: true })
  })
  beforeEach(() => void (remotes = []))

  async function open(localAddress = BALANCER): Promise<Socket> {
    const socket = connect({ port: broker.port, host: '127.0.0.1', localAddress, noDelay: true })
    await once(socket, 'connect')
    return socket.on('error', () => undefined)
  }

  /** Sends the pieces and waits until the broker responds or closes the connection. */
  async function send(socket: Socket, ...pieces: readonly Uint8Array[]): Promise<'answered' | 'closed'> {
    const ended = Promise.race([
      once(socket, 'data').then(() => 'answered' as const),
      once(socket, 'close').then(() => 'closed' as const),
    ])
    for (const piece of pieces) {
      socket.write(piece)
      await new Promise(setImmediate)
    }
    const answer = await ended
    socket.destroy()
    return answer
  }

  it('reports the client address from version 1 and 2 headers, sent with CONNECT or byte by byte', async () => {
    const headers = [V1, V1_IPV6, V2, V2_IPV6, V2_MORE]
    for (const header of headers) {
      assert.equal(await send(await open(), Buffer.concat([header, CONNECT])), 'answered')
      assert.equal(
        await send(await open(), ...Array.from(header, byte => Buffer.of(byte)), CONNECT),
        'answered',
      )
    }
    assert.deepEqual(
      remotes,
      [IPV4, IPV6, IPV4, IPV6, IPV4].flatMap(remote => [remote, remote]),
    )
  })

  it('keeps the load balancer’s address for LOCAL and UNKNOWN headers', async () => {
    const headers = [
      Buffer.from('PROXY UNKNOWN\r\n'),
      hex('20000000'),
      hex('21000000'),
      hex('2011000ccb0071070a0000011267075b'),
    ]
    for (const header of headers) assert.equal(await send(await open(), header, CONNECT), 'answered')
    assert.deepEqual(
      remotes.map(remote => remote.split(':')[0]),
      headers.map(() => BALANCER),
    )
  })

  it('works on TLS and WebSocket listeners', async () => {
    for (const protocol of ['mqtts', 'ws', 'wss']) {
      const url = new URL(broker.urls[protocol] ?? '')
      const balancer = await startBalancer(Number(url.port), V1)
      const { port } = balancer.address() as AddressInfo
      if (protocol === 'mqtts') {
        const socket = connectTls({ port, host: '127.0.0.1', rejectUnauthorized: false })
        socket.write(CONNECT)
        await once(socket, 'data')
        socket.destroy()
      } else {
        const webSocket = new WebSocket(`${protocol}://127.0.0.1:${port}/mqtt`, 'mqtt', {
          rejectUnauthorized: false,
        })
        await once(webSocket, 'open')
        webSocket.send(CONNECT)
        await once(webSocket, 'message')
        webSocket.terminate()
      }
      balancer.close()
    }
    assert.deepEqual(remotes, [IPV4, IPV4, IPV4])
  })

  it('closes a load balancer’s connection if the header is missing or malformed', async () => {
    const broken = [
      'PROXY TCP4 nonsense\r\n',
      'PROXY TCP6 203.0.113.7 10.0.0.1 4711 1883\r\n',
      'PROXY '.padEnd(107, 'x'),
    ]
    for (const bytes of [
      CONNECT,
      ...broken.map(text => Buffer.from(text)),
      hex('99110000'),
      hex('21110004cb007107'),
    ])
      assert.equal(await send(await open(), bytes), 'closed')
    const cut = await open()
    cut.end(V1.subarray(0, 20))
    await once(cut.resume(), 'close')
    assert.deepEqual(remotes, [])
  })

  it('refuses a header from an untrusted address', async () => {
    assert.equal(await send(await open('127.0.0.1'), V1, CONNECT), 'closed')
    assert.equal(await send(await open('127.0.0.1'), CONNECT), 'answered')
    assert.match(remotes.join(), /^127\.0\.0\.1:\d+$/)
  })

  it('closes a connection whose header is incomplete at the timeout', async () => {
    mock.timers.enable({ apis: ['setTimeout'] })
    try {
      const socket = await open()
      socket.write(V1.subarray(0, 20))
      // Once a later connection is served, the broker has also accepted `socket`.
      assert.equal(await send(await open(), V1, CONNECT), 'answered')
      mock.timers.tick(limits.connectTimeoutMs)
      await once(socket.resume(), 'close')
    } finally {
      mock.timers.reset()
    }
  })

  it('parses a header only when it is complete, and ignores the bytes after it', () => {
    for (const header of [V1, V1_IPV6, V2, V2_IPV6, V2_MORE]) {
      for (let length = 0; length < header.length; length++)
        assert.equal(parseProxyHeader(header.subarray(0, length)), undefined)
      assert.deepEqual(parseProxyHeader(header), parseProxyHeader(Buffer.concat([header, CONNECT])))
    }
  })

  it('accepts both header versions from a real HAProxy with health checks enabled', async () => {
    const [first = 0, second = 0] = await freePorts(2)
    const haproxy = await startHaproxy(directory, [
      'defaults',
      'mode tcp',
      'timeout connect 5s',
      'timeout client 1m',
      'timeout server 1m',
      'listen one',
      `bind 127.0.0.1:${first}`,
      `source ${BALANCER}`,
      `server broker 127.0.0.1:${broker.port} send-proxy check inter 100`,
      'listen two',
      `bind 127.0.0.1:${second}`,
      `source ${BALANCER}`,
      `server broker 127.0.0.1:${broker.port} send-proxy-v2 check inter 100`,
    ])
    try {
      for (const [port, localAddress] of [
        [first, '127.0.0.21'],
        [second, '127.0.0.22'],
      ] as const) {
        const socket = await connectWhenOpen(port, localAddress)
        const { localPort } = socket
        assert.equal(await send(socket, CONNECT), 'answered')
        assert.equal(remotes.pop(), `${localAddress}:${localPort}`)
      }
    } finally {
      haproxy.kill()
      await once(haproxy, 'exit')
    }
  })
})

/** Starts a proxy that sends the header in the same write as each client's first bytes. */
async function startBalancer(target: number, header: Buffer): Promise<Server> {
  const server = createServer(client => {
    const upstream = connect({ port: target, host: '127.0.0.1', localAddress: BALANCER })
    client.once('data', (first: Buffer) => {
      upstream.write(Buffer.concat([header, first]))
      client.pipe(upstream)
    })
    upstream.pipe(client)
    for (const socket of [client, upstream]) socket.on('error', () => undefined)
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return server
}

async function startHaproxy(directory: string, lines: readonly string[]): Promise<ChildProcess> {
  const file = join(directory, 'haproxy.cfg')
  await writeFile(file, lines.join('\n') + '\n')
  const env = { ...process.env, PATH: `${process.env['PATH'] ?? ''}:/usr/sbin` }
  return spawn('haproxy', ['-db', '-f', file], { stdio: 'ignore', env })
}

/** Retries until the port accepts a connection. */
async function connectWhenOpen(port: number, localAddress: string): Promise<Socket> {
  for (;;) {
    const socket = connect({ port, host: '127.0.0.1', localAddress })
    const isOpen = await new Promise<boolean>(resolve => {
      socket.once('connect', () => resolve(true)).on('error', () => resolve(false))
    })
    if (isOpen) return socket
    await new Promise(resolve => setTimeout(resolve, 20))
  }
}
