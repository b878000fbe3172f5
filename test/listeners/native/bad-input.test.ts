import assert from 'node:assert/strict'
import { constants, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { setImmediate as nextTurn, setTimeout as delay } from 'node:timers/promises'
import type { TLSSocket } from 'node:tls'
import * as fc from 'fast-check'
import type { TlsOptions } from '../../../src/listeners/listener.ts'
import { Certificates } from '../support/certificates.ts'
import { describeBothEngines } from '../support/tls-engines.ts'
import {
  CBC_ONLY,
  clientHello,
  closed,
  echoes,
  interceptedClient,
  newSession,
  startEcho,
  tcpClient,
  tlsClient,
  VERSIONS,
  type EchoListener,
} from './echo-listener.ts'

const MIB = 1024 * 1024

describeBothEngines('A TLS listener under bad input', function (engine) {
  this.timeout(30_000)
  let certificates: Certificates
  let tls: TlsOptions
  let echo: EchoListener
  let port: number
  let bystander: TLSSocket

  before(() => {
    certificates = new Certificates()
    tls = { ...certificates.make('server'), engine }
  })
  after(() => certificates.remove())
  beforeEach(async () => {
    echo = await startEcho(tls)
    port = echo.port
    bystander = tlsClient({ port })
    assert.ok(await echoes(bystander))
  })
  afterEach(async () => {
    const areOthersServed = (await echoes(bystander)) && (await echoes(tlsClient({ port })))
    await echo.close()
    assert.ok(areOthersServed)
    assert.doesNotMatch(echo.failures.join(), /internal error/)
  })

  it('closes a connection whose ClientHello is truncated anywhere', async () => {
    const hello = await clientHello({ maxVersion: 'TLSv1.2' })
    for (let length = 0; length <= hello.length; length++)
      await closed(tcpClient(port).end(hello.subarray(0, length)))
    while (echo.failures.length <= hello.length) await nextTurn()
    assert.deepEqual(
      new Set(echo.failures),
      new Set(['silent: the client disconnected during the TLS handshake']),
    )
  })

  it('accepts a ClientHello that spans records', async () => {
    const raw = tcpClient(port)
    const send = (bytes: Buffer): boolean =>
      raw.write(raw.bytesWritten === 0 ? handshakeRecords(bytes.subarray(5), 50) : bytes)
    assert.ok(await echoes(interceptedClient(raw, send)))
  })

  it('closes a connection with an endless handshake message before its timeout', async () => {
    const raw = tcpClient(port)
    raw.write(await clientHello({ maxVersion: 'TLSv1.2' }))
    await once(raw, 'data')
    raw.write(handshakeRecords(Buffer.concat([Buffer.of(16, 0, 0xff, 0), Buffer.alloc(30_000)]), 1))
    await closed(raw)
    assert.match(echo.failures.join(), /too large|excessive message size/)
  })

  for (const maxVersion of VERSIONS) {
    it(`serves a ${maxVersion} client whose bytes arrive a few at a time`, async () => {
      const raw = tcpClient(port)
      const trickle = async (bytes: Buffer): Promise<void> => {
        for (let at = 0; at < bytes.length; at += 3) await delay(1, raw.write(bytes.subarray(at, at + 3)))
      }
      assert.ok(await echoes(interceptedClient(raw, trickle, { maxVersion, ecdhCurve: 'P-256' })))
      assert.equal(echo.listener.tls?.connections[engine], 2)
    })

    it(`delivers ${maxVersion} data that is followed at once by a close`, async () => {
      await closed(tlsClient({ port, maxVersion }).end('last words'))
      assert.deepEqual(await echo.served[1]?.closed, { received: 'last words', error: undefined })
    })

    it(`delivers only whole ${maxVersion} records before a reset in mid-record`, async () => {
      const raw = tcpClient(port)
      let cutAt = Infinity
      const client = interceptedClient(raw, bytes => raw.write(bytes.subarray(0, cutAt)), { maxVersion })
      assert.ok(await echoes(client))
      cutAt = 500
      await new Promise(resolve => client.write(Buffer.alloc(1000), resolve))
      await echoes(bystander)
      echo.served[1]?.stream.write(Buffer.from('still writable'))
      assert.equal(String(await once(client, 'data')), 'still writable')
      raw.resetAndDestroy()
      assert.deepEqual(await echo.served[1]?.closed, { received: 'hello', error: 'ECONNRESET' })
    })

    it(`closes a ${maxVersion} connection after a corrupt record`, async () => {
      const raw = tcpClient(port)
      assert.ok(await echoes(interceptedClient(raw, bytes => raw.write(bytes), { maxVersion })))
      raw.write(Buffer.concat([Buffer.of(23, 3, 3, 0, 40), Buffer.alloc(40)]))
      const { received, error = '' } = await echo.served[1]!.closed
      assert.equal(received, 'hello')
      assert.match(error, /^ERR_SSL_|cannot decrypt/)
    })

    it(`completes ${maxVersion} handshakes across reloads, and invalidates earlier tickets`, async () => {
      const session = await newSession({ port, maxVersion })
      const raw = tcpClient(port)
      const reloadAndSend = async (bytes: Buffer): Promise<void> => {
        ;(await echo.listener.reload())()
        raw.write(bytes)
      }
      assert.ok(await echoes(interceptedClient(raw, reloadAndSend, { maxVersion })))
      const returning = tlsClient({ port, maxVersion, session })
      assert.deepEqual([await echoes(returning), returning.isSessionReused()], [true, false])
    })
  }

  it('buffers little for a client that sends but never reads', async () => {
    const client = tlsClient({ port })
    assert.ok(await echoes(client))
    client.pause().write(Buffer.alloc(32 * MIB))
    const { stream } = echo.served[1]!
    while (stream.pendingBytes === 0) await nextTurn()
    for (let turn = 0; turn < 200; turn++) await echoes(bystander)
    assert.ok(stream.pendingBytes < MIB / 4)
    client.destroy()
  })

  it('notices that the client of a paused stream has reset the connection', async () => {
    const socket = tcpClient(port)
    assert.ok(await echoes(tlsClient({ socket })))
    echo.served[1]?.stream.pause()
    socket.resetAndDestroy()
    assert.equal((await echo.served[1]?.closed)?.error, 'ECONNRESET')
  })

  it('counts established, old and failed clients towards connectionsMax while they are open', async () => {
    const limited = await startEcho(tls, { connectionsMax: 1 })
    for (const options of [{}, CBC_ONLY, {}]) {
      const client = tlsClient({ port: limited.port, ...options })
      assert.ok(await echoes(client))
      assert.equal(await echoes(tlsClient({ port: limited.port })), false)
      assert.match(limited.failures.at(-1) ?? '', /^connections-max/)
      client.end()
      await limited.served.at(-1)?.closed
      await echoes(bystander) // the TCP socket under a TLS socket closes a turn later
      await closed(tcpClient(limited.port).end('\x16'))
      await echoes(bystander)
    }
    assert.deepEqual(limited.listener.tls?.connections, { native: 0, node: 0 })
    await limited.close()
  })

  it('logs the PROXY address of a client that only Node can serve', async () => {
    const proxied = await startEcho(tls, { proxies: ['127.0.0.1'] })
    const header = Buffer.from('PROXY TCP4 203.0.113.7 127.0.0.1 4711 8883\r\n')
    const raw = tcpClient(proxied.port)
    const send = (bytes: Buffer): boolean =>
      raw.write(raw.bytesWritten === 0 ? Buffer.concat([header, bytes]) : bytes)
    assert.ok(await echoes(interceptedClient(raw, send, CBC_ONLY)))
    assert.equal(proxied.served[0]?.stream.remote, '203.0.113.7:4711')
    await proxied.close()
  })

  if (engine === 'node') return

  it('responds to or closes every mutated ClientHello and ticket', async () => {
    const hellos: Buffer[] = []
    for (const maxVersion of VERSIONS) {
      const options = { maxVersion, ecdhCurve: 'X25519:P-256' }
      const session = await newSession({ port, ...options })
      hellos.push(await clientHello({ maxVersion }), await clientHello({ ...options, session }))
    }
    const servedCount = echo.served.length
    const edits = fc.array(fc.tuple(fc.noBias(fc.nat()), fc.nat(255)), { minLength: 1, maxLength: 4 })
    const cut = fc.oneof({ arbitrary: fc.constant(Infinity), weight: 5 }, fc.integer({ min: 4, max: 500 }))
    const property = fc.property(fc.constantFrom(...hellos), edits, cut, async (hello, changes, length) => {
      const message = Buffer.from(hello.subarray(5, 5 + length))
      for (const [at, byte] of changes) message[at % message.length] = byte
      message.writeUIntBE(message.length - 4, 1, 3) // keeps the server from waiting for more
      const raw = tcpClient(port).on('data', () => raw.resetAndDestroy())
      raw.write(handshakeRecords(message, message.length))
      await closed(raw)
      assert.doesNotMatch(echo.failures.at(-1) ?? '', /internal error/)
    })
    await fc.assert(property, { numRuns: 2000 })
    assert.equal(echo.served.length, servedCount)
  })

  it('ignores a forged ticket of any length', async () => {
    const hello = await clientHello({ maxVersion: 'TLSv1.2', secureOptions: constants.SSL_OP_NO_TICKET })
    const suitesAt = 44 + hello.readUInt8(43)
    const extensionsAt = suitesAt + 2 + hello.readUInt16BE(suitesAt) + 2
    for (let length = 0; length < 100; length++) {
      const forged = Buffer.concat([hello, Buffer.of(0, 35, 0, length), randomBytes(length)])
      for (const at of [3, 7, extensionsAt]) forged.writeUInt16BE(forged.length - at - 2, at)
      const raw = tcpClient(port)
      raw.write(forged)
      const [flight] = (await once(raw, 'data')) as [Buffer]
      assert.ok(flight.includes('server'), 'a full handshake, with the certificate')
      raw.destroy()
    }
  })
})

function handshakeRecords(message: Buffer, fragmentBytes: number): Buffer {
  const parts: Buffer[] = []
  for (let at = 0; at < message.length; at += fragmentBytes) {
    const fragment = message.subarray(at, at + fragmentBytes)
    parts.push(Buffer.of(22, 3, 3, fragment.length >> 8, fragment.length), fragment)
  }
  return Buffer.concat(parts)
}
