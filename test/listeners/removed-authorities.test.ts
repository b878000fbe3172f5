import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect as connectTcp } from 'node:net'
import { Duplex } from 'node:stream'
import { connect, type ConnectionOptions } from 'node:tls'
import mqtt, { type MqttClient } from 'mqtt'
import type { ByteStream } from '../../core/ports/byte-stream.ts'
import { listen } from '../../src/listeners/listen.ts'
import type { Listener } from '../../src/listeners/listener.ts'
import { TestPki } from '../auth/test-pki.ts'
import { startBroker } from '../support/broker.ts'
import { testComponents } from './support/components.ts'
import { describeBothEngines } from './support/tls-engines.ts'

const NO_KEY_IDS = ['authorityKeyIdentifier=none', 'subjectKeyIdentifier=none']

interface Visit {
  readonly stream: ByteStream
  readonly ticket: Buffer | undefined
  readonly isResumed: boolean
}

describeBothEngines('a reload of clientCaFile', function (engine) {
  this.timeout(60_000)
  let pki: TestPki
  let listener: Listener | undefined
  let streams: ByteStream[]

  before(() => {
    pki = new TestPki()
    const keyOf = (name: string) => ({ subject: `/CN=${name}`, key: ['-key', `${name}.key`] })
    for (const name of ['a', 'b']) {
      pki.issue(name)
      pki.issue(`${name}-device`, { by: name })
      // Both issuing CAs have the same name, and only the signature tells their devices apart.
      pki.issue(`${name}-issuing`, { by: name, isCa: true, subject: '/CN=issuing' })
      pki.issue(`${name}-nested`, { by: `${name}-issuing`, extensions: NO_KEY_IDS })
    }
    pki.issue('a-renewed', keyOf('a'))
    pki.issue('a-by-b', { ...keyOf('a'), by: 'b', isCa: true })
    pki.issue('a-by-device', { ...keyOf('a'), by: 'b-device', isCa: true })
    pki.issue('a-rekeyed', { subject: '/CN=a' })
    pki.issue('a-plain', { by: 'a', extensions: NO_KEY_IDS })
    for (const name of ['pinned-1', 'pinned-2'])
      pki.issue(name, { isCa: false, extensions: ['keyUsage=digitalSignature'] })
  })
  after(() => pki.remove())
  afterEach(() => listener?.close())

  const files = (cas: string[]) => ({
    certFile: pki.path('a-device.pem'),
    keyFile: pki.path('a-device.key'),
    clientCaFile: pki.write('cas', pki.pem(...cas)),
  })
  const port = () => Number(new URL(listener?.url ?? '').port)
  const trusted = (...visits: Visit[]) => visits.map(({ stream }) => stream.certificate?.fault === undefined)

  async function start(...cas: string[]): Promise<void> {
    streams = []
    const options = { protocol: 'mqtts', host: '127.0.0.1', port: 0, tls: { ...files(cas), engine } } as const
    listener = await listen(options, testComponents(), stream => {
      streams.push(stream)
      // TLS 1.3 tickets follow the handshake, so an immediate end would omit them.
      stream.listen({ onData: () => stream.end(), onDrain: () => {}, onClose: () => {} })
    })
  }

  async function reload(...cas: string[]): Promise<void> {
    files(cas)
    ;(await listener?.reload())?.()
  }

  async function visit(names: [string, ...string[]], more: ConnectionOptions = {}): Promise<Visit> {
    const count = streams.length
    const client = { ...pki.client(...names), rejectUnauthorized: false, ...more }
    const socket = connect({ host: '127.0.0.1', port: port(), ...client })
    let ticket: Buffer | undefined
    socket.on('session', given => (ticket = given))
    await once(socket, 'secureConnect')
    const isResumed = socket.isSessionReused()
    socket.write('x')
    await once(socket.resume(), 'end')
    socket.destroy()
    return { stream: streams[count] ?? assert.fail('not accepted'), ticket, isResumed }
  }

  async function resume(...names: [string, ...string[]]): Promise<Visit> {
    const resumed = await visit(names, { session: (await visit(names)).ticket })
    assert.ok(resumed.isResumed)
    return resumed
  }

  for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
    it(`distrusts only the clients of a removed CA, and their ${maxVersion} tickets`, async () => {
      await start('a', 'b')
      const [removed, kept] = [await visit(['a-device'], { maxVersion }), await visit(['b-device'])]
      const withTicket = () => visit(['a-device'], { maxVersion, session: removed.ticket })
      const resumed = await withTicket()
      assert.ok(resumed.isResumed)
      await reload('b')
      assert.deepEqual(trusted(removed, resumed, await withTicket(), kept), [false, false, false, true])
      assert.match(removed.stream.certificate?.fault ?? '', /CA that is not in tls\.clientCaFile/)
    })
  }

  it('follows the intermediate CA that a client sent, also in a resumed session', async () => {
    await start('a', 'b')
    const kept = [await visit(['b-nested', 'b-issuing']), await resume('b-nested', 'b-issuing')]
    const removed = [await visit(['a-nested', 'a-issuing', 'a']), await resume('a-nested', 'a-issuing')]
    await reload('b')
    assert.deepEqual(trusted(...kept, ...removed), [true, true, false, false])
  })

  it('keeps all clients when a CA is added, or renewed with the same key', async () => {
    await start('a')
    const visits = [
      await visit(['a-device']),
      await visit(['a-nested', 'a-issuing']),
      await resume('a-nested', 'a-issuing'),
    ]
    for (const cas of [['b', 'a'], ['a-renewed', 'b'], ['a-renewed']]) {
      await reload(...cas)
      assert.deepEqual(trusted(...visits), [true, true, true], cas.join())
    }
    await reload('a-rekeyed')
    assert.deepEqual(trusted(...visits), [false, false, false])
  })

  it('tells two CAs of the same name apart', async () => {
    pki.issue('a-rekeyed-device', { by: 'a-rekeyed' })
    await start('a', 'a-rekeyed')
    const visits = [await visit(['a-plain']), await visit(['a-device']), await visit(['a-rekeyed-device'])]
    await reload('a-rekeyed')
    assert.deepEqual(trusted(...visits), [false, false, true])
  })

  it('keeps a client that sends the removed intermediate CA itself, until the root is removed', async () => {
    await start('a', 'a-issuing')
    const sending = [await visit(['a-nested', 'a-issuing']), await resume('a-nested', 'a-issuing')]
    const relying = await visit(['a-nested'])
    await reload('a')
    assert.deepEqual(trusted(...sending, relying), [true, true, false])
    await reload('a-issuing', 'b')
    assert.deepEqual(trusted(...sending), [false, false])
  })

  it('accepts a cross-signature of a remaining CA, but not of a device', async () => {
    await start('a', 'b')
    const visits = [await visit(['a-device', 'a-by-b']), await visit(['a-device', 'a-by-device', 'b-device'])]
    await reload('b')
    assert.deepEqual(trusted(...visits), [true, false])
  })

  it('distrusts only the self-signed client certificate that was removed', async () => {
    await start('pinned-1', 'pinned-2')
    const visits = [await visit(['pinned-1']), await visit(['pinned-2'])]
    await reload('pinned-2')
    assert.deepEqual(trusted(...visits), [false, true])
  })

  it('changes nothing while the file is invalid', async () => {
    await start('a', 'b')
    const client = await visit(['b-device'])
    for (const contents of ['', pki.pem('a', 'b').slice(0, -100)]) {
      pki.write('cas', contents)
      await assert.rejects(async () => listener?.reload(), { code: 'TLS_FILES_UNUSABLE' })
      assert.deepEqual(trusted(client), [true])
    }
  })

  for (const [name, isTrusted] of [
    ['a-plain', false],
    ['b-device', true],
  ] as const) {
    it(`${isTrusted ? 'keeps a client of a remaining' : 'distrusts a client of a replaced'} CA whose handshake spans the reload`, async () => {
      await start('a', 'b')
      const tcp = connectTcp(port(), '127.0.0.1')
      const socket = new Duplex({ read: () => {}, write: (chunk: Buffer, _, done) => tcp.write(chunk, done) })
      const visiting = visit([name], { socket })
      await once(tcp, 'readable')
      await reload('a-rekeyed', 'b')
      tcp.on('data', chunk => socket.push(chunk)).on('end', () => socket.push(null))
      assert.deepEqual(trusted(await visiting), [isTrusted])
    })
  }

  for (const trigger of ['a command', 'the file watcher'])
    it(`by ${trigger} disconnects and locks out the clients of a removed CA, over TLS and secure WebSocket`, async () => {
      const tls = files(['a', 'b'])
      const listeners = [
        { name: 'required', tls: { ...tls, engine } },
        { name: 'optional', tls: { ...tls, engine, clientCertificate: 'optional' as const } },
        { name: 'wss', tls, ws: {} },
      ].map(each => ({ ...each, host: '127.0.0.1', port: 0 }))
      const broker = await startBroker({ mqtt: { listeners } })
      const clients: MqttClient[] = []
      const open = async (name: string, ca: string): Promise<MqttClient> => {
        const own = { ...pki.client(`${ca}-nested`, `${ca}-issuing`), rejectUnauthorized: false }
        const options = { ...own, protocolVersion: 5, reconnectPeriod: 0 } as const
        const client = await mqtt.connectAsync(broker.listeners[name] ?? '', options, false)
        clients.push(client)
        return client
      }
      try {
        const removed = await Promise.all(listeners.map(({ name }) => open(name, 'a')))
        const kept = await Promise.all(listeners.map(({ name }) => open(name, 'b')))
        const reasons = removed.map(
          client =>
            new Promise(resolve => client.once('disconnect', ({ reasonCode }) => resolve(reasonCode))),
        )
        files(['b'])
        if (trigger === 'a command') assert.equal(await broker.reload({}), listeners.length)
        assert.deepEqual(await Promise.all(reasons), [0x87, 0x87, 0x87])
        for (const { name } of listeners) await assert.rejects(open(name, 'a'), Error, name)
        for (const client of kept) await client.publishAsync('t', 'x', { qos: 1 })
      } finally {
        for (const client of clients) client.end(true)
        await broker.stop()
      }
    })
})
