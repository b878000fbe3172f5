import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect as connectTcp, type Socket } from 'node:net'
import { join } from 'node:path'
import { connect as connectTls, type ConnectionOptions } from 'node:tls'
import { generate } from 'mqtt-packet'
import { createWebSocketStream } from 'ws'
import type { SessionDetailsView } from '../../src/schemas/admin/sessions.ts'
import { CBC_ONLY } from '../listeners/native/echo-listener.ts'
import { Certificates } from '../listeners/support/certificates.ts'
import { webSocketOver } from '../listeners/support/peers.ts'
import { BrokerProcess } from '../support/broker-process.ts'

interface VisitOptions extends Pick<ConnectionOptions, 'session' | 'maxVersion' | 'ciphers'> {
  /** The source address to send in a PROXY header. */
  readonly from?: string
  readonly forwardedFor?: string
}

interface Visit {
  readonly isSessionPresent: boolean
  readonly isTlsResumed: boolean
  readonly session: Buffer | undefined
}

/** Odd, so that round-robin dispatch to two workers would move every client when it returns. */
const CLIENTS = 9

describe('TLS and WebSocket clients of a node with two workers', function () {
  this.timeout(120_000)
  let certificates: Certificates
  let node: BrokerProcess
  const urls = new Map<string, URL>()

  before(async () => {
    certificates = new Certificates()
    const tls = certificates.make('server')
    const proxyProtocol = ['127.0.0.1']
    const listeners = [
      { name: 'direct', tls },
      { name: 'limited', tls, connectionsMax: 100 },
      { name: 'tls', tls, proxyProtocol },
      { name: 'ws', ws: {}, proxyProtocol },
      { name: 'wss', ws: {}, tls, proxyProtocol },
      { name: 'http-proxy', ws: {}, trustedProxies: ['127.0.0.1'] },
    ].map(listener => ({ ...listener, host: '127.0.0.1', port: 0 }))
    node = BrokerProcess.withFlags(join(certificates.dir, 'data'), {
      'node.workers': '2',
      'mqtt.listeners': JSON.stringify(listeners),
    })
    await node.untilReady()
    const [, ...listening] = await node.listenerUrls()
    for (const [index, { name }] of listeners.entries()) urls.set(name, new URL(listening[index]!))
  })
  after(async () => {
    await node.stop()
    certificates.remove()
  })

  async function open(listener: string): Promise<Socket> {
    const socket = connectTcp({ port: Number(urls.get(listener)?.port), host: '127.0.0.1', noDelay: true })
    await once(socket, 'connect')
    return socket.on('error', () => {})
  }

  /** Connects with a persistent session, and closes the connection after CONNACK. */
  async function visit(
    listener: string,
    clientId: string,
    { from, forwardedFor, ...tls }: VisitOptions = {},
  ): Promise<Visit> {
    const url = urls.get(listener)!
    const raw = await open(listener)
    if (from !== undefined)
      await new Promise(resolve => raw.write(`PROXY TCP4 ${from} 127.0.0.1 4711 8883\r\n`, resolve))
    let session: Buffer | undefined
    const secure =
      url.protocol === 'ws:' ? undefined : connectTls({ socket: raw, rejectUnauthorized: false, ...tls })
    secure?.on('session', (issued: Buffer) => (session = issued))
    const socket = secure ?? raw
    const headers = forwardedFor === undefined ? {} : { 'X-Forwarded-For': forwardedFor }
    const stream =
      url.protocol === 'mqtts:' ? socket : createWebSocketStream(webSocketOver(socket, url, { headers }))
    stream.write(generate({ cmd: 'connect', clientId, clean: false }))
    const [connack] = (await once(stream, 'data')) as [Buffer]
    assert.equal(connack[3], 0)
    const isTlsResumed = secure?.isSessionReused() === true
    stream.destroy()
    return { isSessionPresent: connack[2] === 1, isTlsResumed, session }
  }

  async function hasMigrated(clientId: string): Promise<boolean> {
    const { owner } = await node.ask<SessionDetailsView>(`/api/v1/sessions/${clientId}`)
    assert.ok(owner)
    return owner.how === 'moved'
  }

  async function sessionsPerWorker(): Promise<number[]> {
    const lines = (await (await fetch(`${node.adminUrl}/metrics`)).text()).split('\n')
    const counts = lines.filter(line => line.startsWith('grapevine_mqtt_sessions{')).toSorted()
    assert.equal(counts.length, 2)
    return counts.map(line => Number(line.split(' ').at(-1)))
  }

  const routes: readonly [string, string, number, (address: string) => VisitOptions][] = [
    ['direct', 'source address', 5, () => ({})],
    ['tls', 'PROXY address', CLIENTS, from => ({ from })],
    ['ws', 'PROXY address', CLIENTS, from => ({ from })],
    ['wss', 'PROXY address', CLIENTS, from => ({ from })],
    ['http-proxy', 'X-Forwarded-For address', 3 * CLIENTS, forwardedFor => ({ forwardedFor })],
  ]
  for (const [listener, by, clients, optionsOf] of routes) {
    it(`return to their workers by ${by} on the listener "${listener}"`, async () => {
      for (const isReturning of [false, true]) {
        for (let index = 0; index < clients; index++) {
          const clientId = `${listener}-${index}`
          const { isSessionPresent } = await visit(listener, clientId, optionsOf(`192.0.2.${index}`))
          assert.deepEqual([isSessionPresent, await hasMigrated(clientId)], [isReturning, false])
        }
      }
    })
  }

  for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
    it(`return to their workers by ${maxVersion} ticket after their addresses change`, async () => {
      for (let index = 0; index < CLIENTS; index++) {
        const clientId = `${maxVersion}-${index}`
        const { session } = await visit('tls', clientId, { maxVersion, from: `198.51.100.${index}` })
        const { isTlsResumed } = await visit('tls', clientId, {
          maxVersion,
          session,
          from: `203.0.113.${index}`,
        })
        assert.deepEqual([isTlsResumed, await hasMigrated(clientId)], [true, false])
      }
    })
  }

  it('use both workers if they share an address and a ticket, and resume TLS on both', async () => {
    const from = '203.0.113.200'
    const { session } = await visit('tls', 'shared', { from })
    const before = await sessionsPerWorker()
    for (let index = 0; index < 150; index++)
      assert.ok((await visit('tls', `shared-${index}`, { from, session })).isTlsResumed, `client ${index}`)
    for (const [worker, count] of (await sessionsPerWorker()).entries())
      assert.ok(count - before[worker]! > 15)
  })

  it('resume TLS on both workers with a cipher suite that only Node’s TLS has', async () => {
    const options = { from: '203.0.113.200', ...CBC_ONLY }
    const { session } = await visit('tls', 'cbc', options)
    const before = await sessionsPerWorker()
    let index = 0
    while ((await sessionsPerWorker()).some((count, worker) => count === before[worker])) {
      for (const end = index + 25; index < end; index++)
        assert.ok((await visit('tls', `cbc-${index}`, { ...options, session })).isTlsResumed)
    }
  })

  it('resume TLS on either worker of a listener with connectionsMax', async () => {
    const { session } = await visit('limited', 'limited')
    for (let index = 0; index < CLIENTS; index++)
      assert.ok((await visit('limited', `limited-${index}`, { session })).isTlsResumed)
  })

  it('cannot resume TLS with a ticket of another listener', async () => {
    const { session } = await visit('tls', 'other', { from: '203.0.113.201' })
    assert.ok(session)
    assert.equal((await visit('direct', 'other', { session })).isTlsResumed, false)
  })

  it('are served while others send a truncated or malformed ClientHello', async () => {
    const truncated = await open('direct')
    truncated.write(Buffer.of(22, 3, 1, 1, 0, 1, 0))
    const malformed = await open('direct')
    malformed.write(Buffer.concat([Buffer.of(22, 3, 1, 0, 64, 1, 0, 0, 60), Buffer.alloc(60, 255)]))
    await new Promise(resolve => malformed.resume().on('close', resolve))
    await visit('direct', 'bystander')
    truncated.resetAndDestroy()
    assert.ok((await visit('direct', 'bystander')).isSessionPresent)
    assert.doesNotMatch(node.stderr, /process\.restarting/)
  })

  it('need a full handshake after a reload, and still return to their workers by ticket', async () => {
    const sessions: (Buffer | undefined)[] = []
    for (let index = 0; index < CLIENTS; index++)
      sessions.push((await visit('tls', `reload-${index}`, { from: `198.51.100.${index}` })).session)
    process.kill(node.pid, 'SIGHUP')
    await node.until(() => node.stderr.match(/reload\.complete/g)?.length === 2)
    for (const [index, session] of sessions.entries()) {
      const { isTlsResumed } = await visit('tls', `reload-${index}`, { session, from: `203.0.113.${index}` })
      assert.deepEqual([isTlsResumed, await hasMigrated(`reload-${index}`)], [false, false])
    }
  })
})
