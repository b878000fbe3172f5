import assert from 'node:assert/strict'
import { TestPki } from '../auth/test-pki.ts'
import { until } from '../support/polling.ts'
import { closed, startEcho, tlsClient, VERSIONS } from './native/echo-listener.ts'
import { describeBothEngines } from './support/tls-engines.ts'

/** Lets a client load weak certificates. */
const ciphers = 'TLS_AES_256_GCM_SHA384:DEFAULT:@SECLEVEL=0'

describeBothEngines('The logged cause of a refused client certificate', function (engine) {
  this.timeout(30_000)
  let pki: TestPki

  before(() => {
    pki = new TestPki()
    pki.issue('root')
    pki.issue('stranger')
    pki.issue('issuing', { by: 'root', isCa: true })
    pki.issue('device', { by: 'issuing' })
    pki.issue('sha1', { by: 'root', key: ['-newkey', 'ed25519', '-sha1'] })
    pki.issue('short', { by: 'root', key: ['-newkey', 'rsa:768'] })
    pki.issue('server', { by: 'root', extensions: ['extendedKeyUsage=serverAuth'] })
    pki.issue('critical', { by: 'root', extensions: ['1.2.3.4=critical,ASN1:NULL'] })
  })
  after(() => pki.remove())

  const cases: [title: string, ca: string, chain: [string, ...string[]], cause: RegExp][] = [
    ['a SHA-1 signature', 'root', ['sha1'], /digest algorithm too weak/],
    ['a short RSA key', 'root', ['short'], /key too weak/],
    ['a wrong key usage', 'root', ['server'], /client authentication/],
    ['an unknown critical extension', 'root', ['critical'], /unhandled critical extension/],
    ['a self-signed certificate', 'root', ['stranger'], /self-signed/],
    ['a missing intermediate CA', 'root', ['device'], /omitted an intermediate/],
    ['a missing root CA', 'issuing', ['device'], /add the root CA/],
    ['a root CA that only the client has', 'issuing', ['device', 'issuing', 'root'], /add the root CA/],
  ]
  for (const [title, ca, chain, cause] of cases)
    for (const hasCrl of [false, true])
      it(`names ${title}${hasCrl ? ' on a listener with a CRL' : ''}`, async () => {
        const echo = await startEcho({
          engine,
          certFile: pki.path('server.pem'),
          keyFile: pki.path('server.key'),
          clientCaFile: pki.path(`${ca}.pem`),
          clientCrlFile: hasCrl ? pki.write('crl', pki.crl(ca)) : undefined,
          requiresCertificate: true,
        })
        try {
          for (const maxVersion of VERSIONS)
            await closed(tlsClient({ port: echo.port, ciphers, maxVersion, ...pki.client(...chain) }))
          await until(() => echo.failures.length === VERSIONS.length)
          for (const failure of echo.failures) assert.match(failure, cause)
        } finally {
          await echo.close()
        }
      })
})
