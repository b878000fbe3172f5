import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { connect, createServer, rootCertificates } from 'node:tls'
import { readCa } from '../../cli/admin/admin-options.ts'
import { readEtcdAccess } from '../../coordination/etcd/etcd-access.ts'
import { decodeSecret } from '../../core/decode-text.ts'
import { readCaFile } from '../../src/auth/http-caller.ts'
import { configSchema } from '../../src/config/schema.ts'
import { readTls } from '../../src/connectors/types/read-tls.ts'
import { certificatesOf, fileVersions, readTlsFiles } from '../../src/listeners/tls-files.ts'
import { listenerOptions } from '../../src/node/wiring/listener-options.ts'
import { systemPorts } from '../../src/system/system-ports.ts'
import { TestPki } from '../auth/test-pki.ts'
import { convertText, nested } from '../config/mosquitto/conversion.ts'
import { silentLogger } from '../support/silent-logger.ts'

describe('certificate bundles', function () {
  this.timeout(60_000)
  const ports = systemPorts(silentLogger)
  let pki: TestPki
  const server = () => ({ certFile: pki.path('server.pem'), keyFile: pki.path('server.key') })

  before(() => {
    pki = new TestPki()
    pki.issue('root')
    pki.issue('other')
    pki.issue('issuing', { by: 'root', isCa: true })
    pki.issue('server', { by: 'issuing' })
  })
  after(() => pki.remove())

  const secrets = { readSecret: (file: string) => Promise.resolve(decodeSecret(readFileSync(file))) }
  const readers: Record<string, (file: string) => unknown> = {
    certFile: certFile => readTlsFiles({ ...server(), certFile }, ports),
    chainFile: chainFile => readTlsFiles({ ...server(), chainFile }, ports),
    clientCaFile: clientCaFile => readTlsFiles({ ...server(), clientCaFile }, ports),
    'auth.caFile': readCaFile,
    "etcd's caFile": caFile => readEtcdAccess({ caFile }, ['https://127.0.0.1']),
    "a connector's caFile": caFile => readTls({ caFile }, secrets),
    "a connector's certFile": certFile => readTls({ ...server(), certFile }, secrets),
    '--admin-ca': file => readCa('--admin-ca', file),
  }

  for (const [name, reader] of Object.entries(readers)) {
    const read = async (file: string): Promise<unknown> => await reader(file)

    it(`refuses damage anywhere in ${name}, with the line and the remedy`, async () => {
      const [first, second, third] = [pki.pem('server'), pki.pem('other'), pki.pem('root')]
      await read(pki.write('bundle', first + second + third))
      const line = first.split('\n').length
      for (const [bundle, expected] of [
        [
          first + second.replace(/\n.{64}\n/, '\n') + third,
          `line ${line} begins a damaged certificate; copy`,
        ],
        [first + second.replace(/.*\n/, '') + third, 'ends a block that has no BEGIN line'],
        [first + second.replace(/-----END.*\n/, '') + third, `line ${line} begins a block that has no END`],
        [first + second.slice(0, 100), `line ${line} begins a block that has no END`],
        [first + second.replaceAll('-----', '–––') + third, `line ${line} is not a complete BEGIN`],
        [first.trimEnd() + second, `line ${line - 1} joins two PEM blocks; insert a line break`],
      ] as const)
        await assert.rejects(read(pki.write('bundle', bundle)), new RegExp(expected))
    })

    it(`explains how to convert a PKCS#12 file in ${name}`, async () => {
      const { certFile, keyFile } = server()
      const file = pki.path('server.p12')
      execFileSync('openssl', [
        'pkcs12',
        '-export',
        '-in',
        certFile,
        '-inkey',
        keyFile,
        '-passout',
        'pass:',
        '-out',
        file,
      ])
      await assert.rejects(read(file), /PKCS#12 format; .* openssl pkcs12/)
    })
  }

  it('accepts a trust store, and skips text, keys and certificates that are commented out', () => {
    assert.equal(certificatesOf(rootCertificates.join('\n')).length, rootCertificates.length)
    const other = pki.pem('other')
    const parts = [
      '----- CAs -----\nsubject=root\n',
      `#${other}`,
      other.replace(/^(?=.)/gm, '# '),
      pki.client('root').key,
      pki.pem('root'),
    ]
    assert.deepEqual(
      certificatesOf(parts.join('')).map(({ subject }) => subject),
      ['CN=root'],
    )
  })

  describe('of a converted Mosquitto listener', () => {
    const conf = (line: string): string =>
      `listener 8883\nallow_anonymous true\ncertfile ${server().certFile}\nkeyfile ${server().keyFile}\n${line}\n`

    it('include the intermediate certificate of cafile, and follow its changes', async () => {
      const { values } = await convertText(conf(`cafile ${pki.write('cas', pki.pem('other', 'issuing'))}`))
      const [listener] = listenerOptions(configSchema.parse(nested(values)))
      assert.ok(listener?.protocol === 'mqtts')
      assert.equal(listener.tls.clientCaFile, undefined)
      const { cert, key, source } = await readTlsFiles(listener.tls, ports)
      assert.deepEqual(
        certificatesOf(cert).map(({ subject }) => subject),
        ['CN=server', 'CN=issuing'],
      )
      const tls = createServer({ cert, key }, socket => socket.end()).listen(0, '127.0.0.1')
      try {
        await once(tls, 'listening')
        const { port } = tls.address() as AddressInfo
        const client = connect({ host: '127.0.0.1', port, ca: pki.pem('root'), servername: 'server' })
        await once(client.resume(), 'close')
        assert.equal(client.authorized, true)
      } finally {
        tls.close()
      }
      pki.write('cas', pki.pem('issuing'))
      assert.notEqual(await fileVersions(listener.tls), source.versions)
    })

    it('fail the conversion if the intermediate certificate is only in capath', async () => {
      mkdirSync(pki.path('hashed'))
      pki.write('hashed/00000001.0', pki.pem('root'))
      const caPath = `capath ${pki.path('hashed')}`
      await convertText(conf(caPath))
      pki.write('hashed/00000002.0', pki.pem('issuing'))
      await assert.rejects(convertText(conf(caPath)), /line 5: capath: .* append the intermediate/)
      await convertText(conf(`${caPath}\ncafile ${pki.path('issuing.pem')}`))
    })
  })
})
