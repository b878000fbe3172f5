import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { truncateSync } from 'node:fs'
import { connect } from 'node:tls'
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt'
import { certificateCredentials } from '../../src/auth/certificate-credentials.ts'
import { hashPassword } from '../../src/auth/password-hash.ts'
import type { ByteStream, PeerCertificate } from '../../core/ports/byte-stream.ts'
import { listen } from '../../src/listeners/listen.ts'
import type { Listener, TlsOptions } from '../../src/listeners/listener.ts'
import { testComponents } from '../listeners/support/components.ts'
import { describeBothEngines } from '../listeners/support/tls-engines.ts'
import { startBroker } from '../support/broker.ts'
import { TestPki } from './test-pki.ts'
import { verdictOn } from './verdict-on.ts'

describeBothEngines('client certificates', function (engine) {
  this.timeout(60_000)
  let pki: TestPki
  let server: { readonly certFile: string; readonly keyFile: string }
  let listener: Listener | undefined
  let streams: ByteStream[]
  /** The most recent TLS session ticket that the server issued in this test. */
  let ticket: Buffer | undefined
  let maxVersion: 'TLSv1.2' | 'TLSv1.3'

  before(() => {
    pki = new TestPki()
    pki.issue('root')
    for (const name of ['issuing', 'sibling']) pki.issue(name, { by: 'root', isCa: true })
    for (const name of ['good', 'retired']) pki.issue(name, { by: 'issuing' })
    pki.issue('cousin', { by: 'sibling' })
    pki.issue('direct', { by: 'root' })
    pki.issue('impostor', { subject: '/CN=issuing' })
    server = { certFile: pki.path('direct.pem'), keyFile: pki.path('direct.key') }
  })
  after(() => pki.remove())
  beforeEach(() => {
    ticket = undefined
    maxVersion = 'TLSv1.3'
  })
  afterEach(() => listener?.close())

  async function start(cas: string[], crls?: string, more: Partial<TlsOptions> = {}): Promise<void> {
    await listener?.close()
    streams = []
    const clientCaFile = pki.write('cas', pki.pem(...cas))
    const clientCrlFile = crls === undefined ? undefined : pki.write('crls', crls)
    const tls = { ...server, clientCaFile, clientCrlFile, engine, ...more }
    listener = await listen(
      { protocol: 'mqtts', host: '127.0.0.1', port: 0, tls },
      testComponents(),
      stream => {
        streams.push(stream)
        // Wait for data before ending the stream: TLS 1.3 session tickets follow the handshake, and an immediate end would omit them.
        stream.listen({ onData: () => stream.end(), onDrain: () => {}, onClose: () => {} })
      },
    )
  }

  /** Returns the certificate as the broker sees it; undefined if the listener did not pass the connection on. */
  async function present(
    names: [string, ...string[]],
    session?: Buffer,
  ): Promise<PeerCertificate | undefined> {
    const count = streams.length
    const port = Number(new URL(listener?.url ?? '').port)
    const options = { ...pki.client(...names), ...(session && { session }), rejectUnauthorized: false }
    const socket = connect({ host: '127.0.0.1', port, maxVersion, ...options })
    socket.on('error', () => {}).on('session', given => (ticket = given))
    socket.write('x')
    await new Promise(resolve => socket.resume().once('close', resolve))
    return streams[count]?.certificate
  }

  async function faultOf(...names: [string, ...string[]]): Promise<string> {
    const certificate = await present(names)
    assert.ok(certificate)
    return certificate.fault ?? 'valid'
  }

  async function reload(crls: string): Promise<void> {
    pki.write('crls', crls)
    ;(await listener?.reload())?.()
  }

  describe('with another certificate embedded as PEM text', () => {
    const embedding = (name: string): string[] => [
      `1.2.3.4=ASN1:FORMAT:HEX,OCTETSTRING:${Buffer.from(`\n${pki.pem(name)}`).toString('hex')}`,
    ]

    before(() => pki.issue('carrier', { by: 'root', extensions: embedding('direct') }))

    it('keep their own identity', async () => {
      await start(['root'])
      const certificate = await present(['carrier'])
      assert.equal(certificate?.commonName, 'carrier')
      assert.deepEqual(certificate.raw, new X509Certificate(pki.pem('carrier')).raw)
    })

    it('are revoked by a reload', async () => {
      await start(['root'], pki.crl('root'))
      assert.equal(await faultOf('carrier'), 'valid')
      await reload(pki.crl('root', { revoked: ['carrier'] }))
      assert.match(streams[0]?.certificate?.fault ?? '', /was revoked/)
    })

    it('are revoked as intermediate CAs', async () => {
      pki.issue('carrier-ca', { by: 'root', isCa: true, extensions: embedding('issuing') })
      pki.issue('carried', { by: 'carrier-ca' })
      await start(['root'], pki.crl('carrier-ca') + pki.crl('root', { revoked: ['carrier-ca'] }))
      assert.match(await faultOf('carried', 'carrier-ca'), /was revoked/)
    })
  })

  it('are checked against every CRL in the file, in any order', async () => {
    const crls = [pki.crl('issuing', { revoked: ['retired'] }), pki.crl('root', { revoked: ['sibling'] })]
    for (const order of [crls, crls.toReversed()]) {
      await start(['root', 'issuing', 'sibling'], pki.crl('sibling') + order.join(''))
      assert.equal(await faultOf('good'), 'valid')
      assert.match(await faultOf('retired'), /was revoked/)
      assert.match(await faultOf('cousin'), /was revoked/)
    }
  })

  it('stay revoked when the file also has a newer CRL that omits them', async () => {
    const flags = ['-crl_lastupdate', '20200101000000Z']
    await start(['root'], pki.crl('root') + pki.crl('root', { revoked: ['direct'], flags }))
    assert.match(await faultOf('direct'), /was revoked/)
  })

  for (const [where, cas, sent] of [
    ['in the CA file', ['root', 'issuing', 'sibling'], []],
    ['sent by the client', ['root'], ['issuing', 'sibling', 'root']],
  ] as const) {
    describe(`with an intermediate CA ${where}`, () => {
      it('need a CRL of the issuing CA only', async () => {
        await start([...cas], pki.crl('issuing', { revoked: ['retired'] }))
        assert.equal(await faultOf('good', ...sent), 'valid')
        // Node's TLS must not resume from this ticket: its resumed session lacks the intermediate certificates.
        assert.ok(ticket)
        const withTicket = await present(['good', ...sent], ticket)
        assert.ok(withTicket)
        assert.equal(withTicket.fault, undefined)
        assert.match(await faultOf('retired', ...sent), /was revoked/)
        assert.match(await faultOf('cousin', ...sent), /no CRL of the issuing CA/)
        assert.match(await faultOf('direct'), /no CRL of the issuing CA/)
        assert.match(await faultOf('impostor'), /self-signed and not in/)
      })

      it('are checked over TLS 1.2 too', async () => {
        await start([...cas], pki.crl('issuing', { revoked: ['retired'] }))
        maxVersion = 'TLSv1.2'
        assert.equal(await faultOf('good', ...sent), 'valid')
        assert.match(await faultOf('retired', ...sent), /was revoked/)
      })

      it('become invalid when a reload revokes the intermediate CA, also if they were presented before the reload', async () => {
        await start([...cas], pki.crl('issuing') + pki.crl('root'))
        await present(['good', ...sent])
        assert.ok(ticket)
        await present(['good', ...sent], ticket)
        await present(['direct'])
        await reload(pki.crl('issuing') + pki.crl('root', { revoked: ['issuing'] }))
        const revoked = streams.map(stream => stream.certificate?.fault?.endsWith('was revoked'))
        assert.deepEqual(revoked, [true, true, undefined])
        assert.match(await faultOf('good', ...sent), /was revoked/)
      })
    })
  }

  describe('with a CRL of the issuing CA only', () => {
    const dates = (from: number, to: number): string[] => [
      '-crl_lastupdate',
      `${from}0101000000Z`,
      '-crl_nextupdate',
      `${to}0101000000Z`,
    ]
    const partition = (url: string): string[] => [
      'issuingDistributionPoint=critical,@point',
      '[point]',
      `fullname=URI:${url}`,
      'onlyuser=TRUE',
    ]

    for (const [what, by, options, fault] of [
      ['has expired', 'issuing', { flags: dates(2020, 2021) }, /CRL has expired/],
      ['is not valid yet', 'issuing', { flags: dates(2120, 2121) }, /CRL is not valid yet/],
      ['is signed by another CA of the same name', 'impostor', {}, /not signed by its CA/],
      ['is a delta CRL', 'issuing', { extensions: ['2.5.29.27=critical,DER:020101'] }, /no CRL/],
      [
        'covers another distribution point',
        'issuing',
        { extensions: partition('http://ca.invalid/1') },
        /no CRL/,
      ],
    ] as const) {
      it(`are invalid if the CRL ${what}`, async () => {
        await start(['root', 'issuing'], pki.crl(by, options))
        assert.match(await faultOf('good'), fault)
      })
    }

    it('are valid if the CRL covers the distribution point that they name', async () => {
      pki.issue('pointing', { by: 'issuing', extensions: ['crlDistributionPoints=URI:http://ca.invalid/1'] })
      await start(['root', 'issuing'], pki.crl('issuing', { extensions: partition('http://ca.invalid/1') }))
      assert.equal(await faultOf('pointing'), 'valid')
    })

    it('are invalid if the distribution point of the CRL is embedded in another extension', async () => {
      pki.issue('quoting', {
        by: 'issuing',
        extensions: [
          'crlDistributionPoints=URI:http://ca.invalid/2',
          'subjectAltName=URI:http://ca.invalid/1',
        ],
      })
      await start(['root', 'issuing'], pki.crl('issuing', { extensions: partition('http://ca.invalid/1') }))
      assert.match(await faultOf('quoting'), /no CRL/)
    })

    it('are valid with CRLs signed by RSA, RSA-PSS and Ed25519', async () => {
      pki.issue('rsa', { by: 'root', isCa: true, key: ['-newkey', 'rsa:2048'] })
      pki.issue('ed', { by: 'root', isCa: true, key: ['-newkey', 'ed25519'] })
      for (const [by, flags] of [
        ['rsa', []],
        ['rsa', ['-sigopt', 'rsa_padding_mode:pss']],
        ['ed', []],
      ] as const) {
        pki.issue('leaf', { by })
        await start(['root', by], pki.crl(by, { flags }))
        assert.equal(await faultOf('leaf'), 'valid', `${by} ${flags.join(' ')}`)
      }
    })

    it('do not get past the listener when revoked, if a certificate is required', async () => {
      await start(['root', 'issuing'], pki.crl('issuing', { revoked: ['retired'] }), {
        requiresCertificate: true,
      })
      assert.equal(await present(['retired']), undefined)
      assert.equal(await faultOf('good'), 'valid')
    })

    it('are still checked after reloads that add and remove the CRL of the root', async () => {
      await start(['root', 'issuing'], pki.crl('issuing'))
      await reload(pki.crl('issuing') + pki.crl('root'))
      assert.equal(await faultOf('direct'), 'valid')
      await reload(pki.crl('issuing'))
      assert.equal(await faultOf('good'), 'valid')
      assert.match(await faultOf('direct'), /no CRL/)
    })
  })

  it('cannot be enabled with a CRL file that contains a damaged CRL', async () => {
    const crl = pki.crl('root')
    for (const damaged of [crl.slice(0, 100), crl.slice(40), crl.replace(/\n.{64}\n/, '\n')])
      await assert.rejects(start(['root'], crl + damaged), /clientCrlFile: .* has a damaged CRL/)
  })

  it('cannot be enabled with a certificate, key, CA or CRL file above its size limit', async () => {
    const huge = pki.write('huge', '')
    truncateSync(huge, 8 * 1024 * 1024 + 1)
    for (const key of ['certFile', 'keyFile', 'clientCaFile', 'clientCrlFile']) {
      const message = new RegExp(`${key}: ${huge} .*larger than the limit of [48] MiB`)
      await assert.rejects(start(['root'], undefined, { [key]: huge }), {
        code: 'TLS_FILES_UNUSABLE',
        message,
      })
    }
  })

  it('give the verdict "refused" if invalid, and "unknown" if the client presents none', async () => {
    await start(['root'])
    const source = certificateCredentials('cn')
    assert.equal((await verdictOn(source, { certificate: await present(['impostor']) })).type, 'refused')
    assert.equal((await verdictOn(source, {})).type, 'unknown')
  })

  it('are refused if the field for the user name is missing, ambiguous or has no text form', async () => {
    await start(['root'])
    for (const [field, subject, names, username] of [
      ['san', '/CN=a', 'otherName:1.2.3.4;UTF8:device-1,DNS:fleet', undefined],
      ['san', '/CN=a', 'otherName:1.3.6.1.4.1.311.20.2.3;UTF8:a@b', 'UPN:a@b'],
      ['san', '/', 'DNS:a', 'a'],
      ['cn', '/', 'DNS:a', undefined],
      ['cn', '/CN=a/CN=b', 'DNS:a', undefined],
    ] as const) {
      pki.issue('named', { by: 'root', subject, extensions: [`subjectAltName=${names}`] })
      const verdict = await verdictOn(certificateCredentials(field), {
        certificate: await present(['named']),
      })
      assert.equal(verdict.type === 'allowed' ? verdict.username : verdict.type, username ?? 'refused', names)
    }
  })

  it('disconnect and lock out their client when revoked, also if it authenticated by other means', async () => {
    const tls = {
      ...server,
      clientCaFile: pki.write('cas', pki.pem('root', 'issuing')),
      clientCrlFile: pki.write('crls', pki.crl('issuing')),
    }
    const optional = { ...tls, clientCertificate: 'optional' } as const
    const listeners = [
      { name: 'certificate', tls, auth: { order: ['certificate' as const] } },
      { name: 'password', tls: optional, auth: { order: ['passwordFile' as const] } },
      { name: 'anonymous', tls: optional, auth: { order: [], anonymous: true } },
      { name: 'hook', tls, ws: {} },
    ].map(each => ({ ...each, host: '127.0.0.1', port: 0 }))
    const broker = await startBroker({
      passwords: [`u:${await hashPassword('p', 1)}`],
      access: { authenticate: ({ clientId }) => clientId.startsWith('hook') || undefined },
      mqtt: { listeners },
    })
    const clients: MqttClient[] = []
    const open = async (name: string, certificate: string): Promise<MqttClient> => {
      const options: IClientOptions = {
        ...(name === 'password' && { username: 'u', password: 'p' }),
        protocolVersion: 5,
        reconnectPeriod: 0,
      }
      const own = {
        ...pki.client(certificate),
        rejectUnauthorized: false,
        clientId: `${name}-${certificate}`,
      }
      const client = await mqtt.connectAsync(broker.listeners[name] ?? '', { ...options, ...own }, false)
      clients.push(client)
      return client
    }
    try {
      const retired = await Promise.all(listeners.map(({ name }) => open(name, 'retired')))
      const good = await Promise.all(listeners.map(({ name }) => open(name, 'good')))
      const closed = retired.map(({ stream }) => new Promise(resolve => stream.once('close', resolve)))
      pki.write('crls', pki.crl('issuing', { revoked: ['retired'] }))
      assert.equal(await broker.reload({}), listeners.length)
      await Promise.all(closed)
      for (const { name } of listeners) await assert.rejects(open(name, 'retired'), Error, name)
      for (const client of good) await client.publishAsync('t', 'x', { qos: 1 })
    } finally {
      for (const client of clients) client.end(true)
      await broker.stop()
    }
  })
})
