import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect } from 'node:tls'
import type { PeerCertificate } from '../../core/ports/byte-stream.ts'
import { listen } from '../../src/listeners/listen.ts'
import type { Listener, TlsOptions } from '../../src/listeners/listener.ts'
import { Authority, type Issued } from '../support/authority.ts'
import { testComponents } from './support/components.ts'
import { describeBothEngines } from './support/tls-engines.ts'

describeBothEngines('Client certificates', engine => {
  let directory: string
  let crlFile: string
  let authority: Authority
  let tls: TlsOptions
  let lamp: Issued
  let listener: Listener
  let components: ReturnType<typeof testComponents>
  /** The certificate presented by each accepted connection. */
  let shown: (PeerCertificate | undefined)[]

  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'grapevine-client-certificates-'))
    crlFile = join(directory, 'crl.pem')
    authority = new Authority(directory, 'home')
    const { certFile, keyFile } = authority.issue('/CN=broker', { names: 'IP:127.0.0.1' })
    copyFileSync(authority.crlFile, crlFile)
    tls = { certFile, keyFile, clientCaFile: authority.caFile, clientCrlFile: crlFile, engine }
    lamp = authority.issue('/O=Home/CN=lamp', { names: 'DNS:lamp.home,URI:urn:lamp' })
  })
  after(() => rmSync(directory, { recursive: true }))
  beforeEach(() => {
    components = testComponents()
    shown = []
  })
  afterEach(() => listener.close())

  async function start(options: Partial<TlsOptions> = {}, connectionsMax?: number): Promise<void> {
    listener = await listen(
      { protocol: 'mqtts', host: '127.0.0.1', port: 0, connectionsMax, tls: { ...tls, ...options } },
      components,
      stream => {
        shown.push(stream.certificate)
        stream.listen({ onData: () => {}, onDrain: () => {}, onClose: () => {} })
        // Ending the stream here would discard the TLS session ticket. The client closes when it receives this byte.
        stream.write(Uint8Array.of(0))
      },
    )
  }

  /** Connects and waits for the connection to close. Returns the server's TLS session ticket, and whether `session` was resumed. */
  async function visit(
    client?: Issued,
    session?: Buffer,
  ): Promise<{ ticket: Buffer | undefined; isResumed: boolean }> {
    const socket = connect({
      host: '127.0.0.1',
      port: Number(new URL(listener.url).port),
      rejectUnauthorized: false,
      ...(client && { cert: client.cert, key: client.key }),
      ...(session && { session }),
    })
    let ticket: Buffer | undefined
    let isResumed = false
    socket.on('error', () => {}).on('session', given => (ticket = given))
    socket.on('data', () => {
      isResumed = socket.isSessionReused()
      socket.end()
    })
    await new Promise(resolve => socket.once('close', resolve))
    return { ticket, isResumed }
  }

  it('expose the common name, alternative name and fingerprint', async () => {
    await start()
    await visit(lamp)
    const [{ raw, ...told } = assert.fail()] = shown
    const { fingerprint256 } = new X509Certificate(raw)
    assert.deepEqual(told, {
      fault: undefined,
      commonName: 'lamp',
      alternativeName: 'lamp.home',
      fingerprint: fingerprint256.replaceAll(':', '').toLowerCase(),
    })
  })

  it('are reported with their validation error when certificates are optional', async () => {
    await start()
    const revoked = authority.issue('/CN=revoked')
    authority.revoke(revoked)
    copyFileSync(authority.crlFile, crlFile)
    ;(await listener.reload())()
    await visit()
    await visit(authority.issue('/CN=old', { hasExpired: true }))
    await visit(revoked)
    await visit(new Authority(directory, 'elsewhere').issue('/CN=lamp'))
    assert.equal(shown[0], undefined)
    const faults = shown.slice(1).map(certificate => certificate?.fault ?? '')
    for (const [index, fault] of [/has expired/, /was revoked/, /issued by a CA that/].entries())
      assert.match(faults[index] ?? '', fault)
  })

  it('must be present and valid when certificates are required', async () => {
    await start({ requiresCertificate: true })
    await visit()
    await visit(authority.issue('/CN=old', { hasExpired: true }))
    await visit(lamp)
    assert.equal(shown.length, 1)
    const details = components.logger.lines.map(({ fields }) => fields['detail'])
    assert.match(String(details[0]), /presented no certificate, which tls\.clientCertificate requires/)
    assert.match(String(details[1]), /has expired/)
  })

  it('cannot be avoided by resuming a session from before they were required', async () => {
    // Real workers never share ticket keys across policies. `connectionsMax` makes this one bind its own port.
    const handed = {
      workerIndex: 0,
      secret: Buffer.alloc(32),
      onSocket: () => {},
      onSecretChanged: () => {},
      renewSecret: () => {},
      otherIssuerOf: () => undefined,
    }
    components = { ...components, handed }
    await start({}, 10)
    const { ticket } = await visit()
    assert.equal((await visit(undefined, ticket)).isResumed, true)
    await listener.close()
    await start({ requiresCertificate: true }, 10)
    await visit(undefined, ticket)
    assert.equal(shown.length, 2)
  })

  it('are invalid after revocation, even if the client tries to resume its TLS session', async () => {
    await start()
    const thief = authority.issue('/CN=thief')
    const { ticket } = await visit(thief)
    assert.ok(ticket !== undefined)
    assert.equal((await visit(thief, ticket)).isResumed, true)
    authority.revoke(thief)
    copyFileSync(authority.crlFile, crlFile)
    ;(await listener.reload())()
    await visit(thief, ticket)
    assert.deepEqual(
      shown.map(certificate => certificate?.fault?.replace(/.* was /, '')),
      [undefined, undefined, 'revoked'],
    )
  })

  // The native engine verifies a resumed session again, by the machine's clock.
  if (engine === 'node')
    it('are invalid after their expiry, even if the client resumes its TLS session', async () => {
      await start({ clientCrlFile: undefined })
      const { ticket } = await visit(lamp)
      assert.equal((await visit(lamp, ticket)).isResumed, true)
      components.clock.shiftMs = new X509Certificate(lamp.cert).validToDate.getTime() + 1000 - Date.now()
      assert.equal((await visit(lamp, ticket)).isResumed, true)
      assert.deepEqual(
        shown.map(certificate => certificate?.fault?.includes('has expired')),
        [undefined, undefined, true],
      )
    })

  it('cannot be configured with an invalid CA file or CRL file', async () => {
    listener = { close: () => Promise.resolve() } as Listener
    await assert.rejects(
      start({ clientCaFile: tls.keyFile }),
      /mqtt\.tls\.clientCaFile: .* is not a certificate/,
    )
    await assert.rejects(
      start({ clientCrlFile: tls.certFile }),
      /mqtt\.tls\.clientCrlFile: .* is not a revocation list/,
    )
  })
})
