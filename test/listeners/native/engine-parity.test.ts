/** Presents the same clients to both TLS engines, and compares the outcomes. */
import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import { createPrivateKey } from 'node:crypto'
import { once } from 'node:events'
import type { ConnectionOptions } from 'node:tls'
import type { TlsOptions } from '../../../src/listeners/listener.ts'
import { NativeStream } from '../../../src/listeners/native/native-stream.ts'
import { TestPki } from '../../auth/test-pki.ts'
import { until } from '../../support/polling.ts'
import { describeNative } from '../support/tls-engines.ts'
import {
  CBC_ONLY,
  echoes,
  interceptedClient,
  newSession,
  startEcho,
  tcpClient,
  tlsClient,
  VERSIONS,
  type EchoListener,
} from './echo-listener.ts'

const SSL_OP_NO_EXTENDED_MASTER_SECRET = 1
/** Lets a client load and use weak keys. */
const PERMISSIVE = { ciphers: 'TLS_AES_256_GCM_SHA384:DEFAULT:@SECLEVEL=0' }
/** Overrides any system policy on the client's side. */
const SIGALGS = 'ECDSA+SHA256:ECDSA+SHA384:ECDSA+SHA512:ed25519:ed448:rsa_pss_pss_sha256:rsa_pss_rsae_sha256'

const curve = (name: string): string[] => ['-newkey', 'ec', '-pkeyopt', `ec_paramgen_curve:${name}`]
const KEYS = {
  p256: curve('P-256'),
  p384: curve('P-384'),
  p521: curve('P-521'),
  p224: curve('P-224'),
  secp256k1: curve('secp256k1'),
  brainpool: curve('brainpoolP256r1'),
  ed25519: ['-newkey', 'ed25519'],
  ed448: ['-newkey', 'ed448'],
  rsa: ['-newkey', 'rsa:2048'],
  rsa1024: ['-newkey', 'rsa:1024'],
  rsa768: ['-newkey', 'rsa:768'],
  pss: ['-newkey', 'rsa-pss'],
}

describeNative('The native TLS engine, compared with Node’s TLS,', function () {
  this.timeout(30_000)
  let pki: TestPki
  let node: EchoListener
  let native: EchoListener
  const started: EchoListener[] = []

  before(() => {
    pki = new TestPki()
    pki.issue('root')
    pki.issue('stranger')
    pki.issue('issuing', { by: 'root', isCa: true })
    pki.issue('below', { by: 'issuing' })
    for (const [name, key] of Object.entries(KEYS)) pki.issue(name, { by: 'root', key })
  })
  after(() => pki.remove())
  afterEach(() => Promise.all(started.splice(0).map(echo => echo.close())))

  async function start(name: string, more: Partial<TlsOptions> = {}): Promise<void> {
    const tls = { certFile: pki.path(`${name}.pem`), keyFile: pki.path(`${name}.key`), ...more }
    node = await startEcho({ ...tls, engine: 'node' })
    native = await startEcho({ ...tls, engine: 'native' })
    started.push(node, native)
  }

  const startMutual = (requiresCertificate = false): Promise<void> =>
    start('p256', { clientCaFile: pki.path('root.pem'), requiresCertificate })

  async function visit({ port, served }: EchoListener, options: ConnectionOptions) {
    const client = tlsClient({ port, ...options })
    if (!(await echoes(client))) return undefined
    const outcome = {
      cipher: client.getCipher().name,
      keyExchange: client.getEphemeralKeyInfo(),
      isServerTrusted: client.authorized,
      isResumed: client.isSessionReused(),
      certificate: served.at(-1)?.stream.certificate,
    }
    client.destroy()
    return outcome
  }

  /** Asserts equal outcomes. Returns `refused`, the certificate's fault, or the engine that the native listener chose. */
  async function compare(options: ConnectionOptions, label = JSON.stringify(options)): Promise<string> {
    const expected = await visit(node, options)
    assert.deepEqual(await visit(native, options), expected, label)
    if (expected === undefined) return 'refused'
    return (
      expected.certificate?.fault ??
      (native.served.at(-1)?.stream instanceof NativeStream ? 'native' : 'node')
    )
  }

  /** Issues a certificate without extensions, which is X.509 v1 before OpenSSL 3.2. */
  function issueBare(name: string, ...flags: string[]): void {
    const options = { cwd: pki.path('.'), stdio: 'pipe' } as const
    const request = ['req', '-new', ...KEYS.p256, '-nodes', '-subj', `/CN=${name}`, '-keyout', `${name}.key`]
    const sign = ['x509', '-req', '-CA', 'root.pem', '-CAkey', 'root.key', '-out', `${name}.pem`, ...flags]
    execFileSync('openssl', sign, { ...options, input: execFileSync('openssl', request, options) })
  }

  it('serves modern clients itself, and passes the others on', async () => {
    await start('rsa')
    const maxVersion = 'TLSv1.2'
    for (const [options, outcome] of [
      [{}, 'native'],
      [{ maxVersion }, 'native'],
      [{ maxVersion, secureOptions: SSL_OP_NO_EXTENDED_MASTER_SECRET }, 'native'],
      [{ ALPNProtocols: ['mqtt'] }, 'native'],
      [{ servername: 'my_broker' }, 'native'],
      [{ ecdhCurve: 'P-384' }, 'native'],
      [{ ecdhCurve: 'ffdhe4096:P-256' }, 'native'], // needs a HelloRetryRequest
      [{ servername: 'broker:8883' }, 'node'],
      [{ ecdhCurve: 'P-521' }, 'node'],
      [{ maxVersion, ciphers: 'ECDHE-RSA-AES128-SHA' }, 'node'],
      [{ maxVersion, ciphers: 'AES128-GCM-SHA256' }, 'node'],
      [{ ...PERMISSIVE, minVersion: 'TLSv1', maxVersion: 'TLSv1.1' }, 'refused'],
    ] satisfies [ConnectionOptions, string][])
      assert.equal(await compare(options), outcome, JSON.stringify(options))
  })

  it('keeps the post-quantum key exchange', async function () {
    if (/^3\.[0-4]\./.test(process.versions.openssl)) this.skip()
    await start('p256')
    assert.equal(await compare({ ecdhCurve: 'X25519MLKEM768' }), 'native')
  })

  it('honours the maximum fragment length and the downgrade signal', async () => {
    await start('p256')
    for (const { port } of [node, native]) {
      const run = (...flags: string[]): Promise<string> =>
        new Promise(resolve => {
          const words = ['s_client', '-connect', `127.0.0.1:${port}`, '-tls1_2', '-tlsextdebug', ...flags]
          execFile('openssl', words, (_error, out, errors) => resolve(out + errors)).stdin?.end()
        })
      assert.match(await run('-maxfraglen', '512'), /max fragment length/)
      assert.match(await run('-fallback_scsv'), /inappropriate fallback/)
    }
  })

  it('sends each TLS 1.2 handshake message in a record of its own', async () => {
    await startMutual()
    for (const { port } of [node, native]) {
      const chunks: Buffer[] = []
      const raw = tcpClient(port).on('data', (chunk: Buffer) => chunks.push(chunk))
      await once(
        interceptedClient(raw, bytes => raw.write(bytes), { maxVersion: 'TLSv1.2' }),
        'secureConnect',
      )
      const types = []
      for (let rest = Buffer.concat(chunks); rest[0] === 22; rest = rest.subarray(5 + rest.readUInt16BE(3)))
        types.push(rest[5])
      assert.deepEqual(types, [2, 11, 12, 13, 14, 4])
      raw.destroy()
    }
  })

  it('works with every server key, on Node if need be', async () => {
    issueBare('bare')
    for (const [engine, names] of Object.entries({
      native: ['bare', 'p384', 'ed25519'],
      node: ['p521', 'pss'],
    })) {
      for (const name of names) {
        await start(name)
        for (const maxVersion of VERSIONS) assert.equal(await compare({ maxVersion }, name), engine, name)
        assert.equal(native.listener.tls?.engine, engine)
        assert.match(native.listener.tls.fallbackReason ?? '', engine === 'node' ? /server key/ : /^$/)
      }
    }
  })

  it('changes the engine when a reload changes the key type', async () => {
    const install = (name: string): void => {
      pki.write('live.pem', pki.pem(name))
      pki.write('live.key', pki.client(name).key)
    }
    install('p521')
    await start('live')
    for (const [name, engine] of Object.entries({ p256: 'native', p521: 'node' })) {
      install(name)
      for (const { listener } of [node, native]) (await listener.reload())()
      assert.equal(await compare({}), engine)
    }
  })

  it('skips a server certificate that is commented out', async () => {
    await start('p256', { certFile: pki.write('edited.pem', `# ${pki.pem('stranger', 'p256')}`) })
    assert.equal(await compare({}), 'native')
  })

  it('completes the server’s chain from the client CAs', async () => {
    await start('below', { clientCaFile: pki.write('cas', pki.pem('root', 'issuing')) })
    assert.equal(
      await compare({ ca: pki.pem('root'), servername: 'below', rejectUnauthorized: true }),
      'native',
    )
  })

  it('resumes the session of a client that it passes on', async () => {
    await start('p256')
    const session = await newSession({ port: native.port, ...CBC_ONLY })
    assert.equal((await visit(native, { ...CBC_ONLY, session }))?.isResumed, true)
  })

  for (const maxVersion of VERSIONS) {
    it(`judges client keys alike over ${maxVersion}`, async () => {
      await startMutual(true)
      const accepted: string[] = []
      // An RSA-PSS key over TLS 1.2 has its own test below.
      for (const name of Object.keys(KEYS).filter(key => key !== 'pss' || maxVersion === 'TLSv1.3'))
        if (
          (await compare({ ...PERMISSIVE, ...pki.client(name), maxVersion, sigalgs: SIGALGS }, name)) ===
          'native'
        )
          accepted.push(name)
      for (const name of ['p256', 'p384', 'p521', 'ed25519', 'rsa']) assert.ok(accepted.includes(name), name)
      assert.ok(!accepted.includes('rsa768'))
      for (const scheme of ['RSA+SHA1', 'RSA+SHA224', 'RSA+SHA256', 'RSA-PSS+SHA512'])
        await compare(
          { ...PERMISSIVE, ...pki.client('rsa'), maxVersion, sigalgs: `ECDSA+SHA256:${scheme}` },
          scheme,
        )
    })

    it(`refuses a certificate without its private key over ${maxVersion}`, async () => {
      await startMutual()
      const { cert, key } = pki.client('p256')
      const der = createPrivateKey(key).export({ type: 'sec1', format: 'der' })
      der.writeUInt8(der.readUInt8(20) ^ 1, 20) // changes the private half only, so that the client still loads it
      const wrong = createPrivateKey({ key: der, type: 'sec1', format: 'der' }).export({
        type: 'sec1',
        format: 'pem',
      })
      assert.equal(await compare({ cert, key: wrong, maxVersion }), 'refused')
      await until(() => native.failures.length > 0)
      assert.match(native.failures.join(), /BadSignature/)
    })

    it(`keeps the identity and the verdict of a resumed ${maxVersion} session`, async () => {
      await startMutual()
      for (const echo of [node, native]) {
        for (const identity of [pki.client('below', 'issuing'), pki.client('stranger'), {}]) {
          const session = await newSession({ port: echo.port, ...identity, maxVersion })
          const original = echo.served.at(-1)?.stream.certificate
          const resumed = await visit(echo, { session, maxVersion })
          assert.deepEqual([resumed?.isResumed, resumed?.certificate], [true, original])
        }
      }
    })
  }

  it('leaves an RSA-PSS PKI to Node, because it cannot request such keys over TLS 1.2', async () => {
    pki.issue('pss-root', { key: KEYS.pss })
    pki.issue('pss-client', { by: 'pss-root', key: KEYS.pss })
    await start('p256', { clientCaFile: pki.path('pss-root.pem'), requiresCertificate: true })
    assert.equal(await compare({ ...pki.client('pss-client'), maxVersion: 'TLSv1.2' }), 'node')
  })

  it('judges client chains alike', async () => {
    issueBare('bare')
    issueBare('sha1', '-sha1')
    pki.issue('server', { by: 'root', extensions: ['extendedKeyUsage=serverAuth'] })
    pki.issue('usage', { by: 'root', extensions: ['keyUsage=keyEncipherment'] })
    pki.issue('critical', { by: 'root', extensions: ['1.2.3.4=critical,ASN1:NULL'] })
    pki.issue('by-leaf', { by: 'p256' })
    pki.issue('impostor', { subject: '/CN=root' })
    pki.issue('forged', { by: 'impostor', extensions: ['authorityKeyIdentifier=none'] })
    pki.issue('limited', { by: 'root', isCa: true, extensions: ['nameConstraints=permitted;DNS:home'] })
    pki.issue('outside', { by: 'limited', extensions: ['subjectAltName=DNS:elsewhere'] })
    await startMutual()
    const judge = (chain: string): Promise<string> =>
      compare({ ...PERMISSIVE, ...pki.client(...(chain.split(' ') as [string])) }, chain)
    for (const chain of ['bare', 'root', 'below issuing', 'below root stranger issuing'])
      assert.equal(await judge(chain), 'native', chain)
    const invalid = ['sha1', 'rsa768', 'server', 'usage', 'critical', 'below', 'stranger', 'forged']
    for (const chain of [...invalid, 'forged impostor', 'by-leaf p256', 'outside limited'])
      assert.match(await judge(chain), /^the client certificate/, chain)
  })
})
