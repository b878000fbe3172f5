import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { Duplex } from 'node:stream'
import { MqttClient } from 'mqtt'
import type { TestPki } from '../auth/test-pki.ts'
import { describeNative } from '../listeners/support/tls-engines.ts'
import {
  clientSource,
  untilConnections,
  createPki,
  run,
  startTlsBroker,
  type TlsBroker,
} from './tls-broker.ts'

/** Around the size of a TLS record, and close to the default packet size limit. */
const PAYLOAD_SIZES = [1, 16_360, 16_384, 65_536, 1_000_000, 1_000_000]

/** Returns the command of a program that connects its standard input and output to the TLS port. */
type Tunnel = (port: string, mode: string, caFile: string, ...certAndKey: string[]) => string[]

describeNative('clients on other TLS libraries', function () {
  this.timeout(180_000)
  let pki: TestPki
  const brokers = new Map<'TLS' | 'mTLS', TlsBroker>()

  before(() => (pki = createPki()))
  before(async () => {
    brokers.set('TLS', await startTlsBroker(pki, {}))
    // The ACL allows the test's topic only if the user name is taken from the certificate.
    const auth = { aclFile: pki.write('acl', 'pattern readwrite %u/#\n') }
    brokers.set(
      'mTLS',
      await startTlsBroker(pki, { tls: { clientCaFile: pki.path('ca.pem') }, config: { auth } }),
    )
  })
  after(async () => {
    for (const broker of brokers.values()) await broker.kill()
    pki.remove()
  })

  /** `engines` maps each mode of the tunnel to the engine that must serve it. */
  function itExchangesMessages(tunnel: Tunnel, engines: Record<string, 'native' | 'node'>): void {
    for (const [mode, engine] of Object.entries(engines))
      for (const kind of ['TLS', 'mTLS'] as const)
        it(`exchanges large messages over ${kind} (${mode}) with the ${engine} engine`, async () => {
          const broker = brokers.get(kind)!
          const identity = kind === 'mTLS' ? [pki.path('device.pem'), pki.path('device.key')] : []
          const [program = '', ...args] = tunnel(
            String(broker.tlsPort),
            mode,
            pki.path('ca.pem'),
            ...identity,
          )
          const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] })
          const exited = once(child, 'exit')
          // @ts-expect-error -- Node.js documents a pair of its own streams, but its types allow only web streams
          const stream = Duplex.from({ readable: child.stdout, writable: child.stdin })
          const client = new MqttClient(() => stream, { protocolVersion: 5, reconnectPeriod: 0 })
          try {
            await Promise.race([
              echoMessages(client),
              exited.then(() => assert.fail('the client exited early')),
            ])
            await untilConnections(broker, { native: 0, node: 0, [engine]: 1 })
            client.end()
            assert.deepEqual(await exited, [0, null])
          } finally {
            child.kill()
            await untilConnections(broker, { native: 0, node: 0 })
          }
        })
  }

  describe('OpenSSL', () => {
    itExchangesMessages(
      (port, mode, caFile, ...[cert, key = '']) => [
        'openssl',
        's_client',
        '-quiet',
        '-verify_quiet',
        '-verify_return_error',
        '-CAfile',
        caFile,
        '-connect',
        `127.0.0.1:${port}`,
        '-servername',
        'localhost',
        ...mode.split(' '),
        ...(cert === undefined ? [] : ['-cert', cert, '-key', key]),
      ],
      { '-tls1_3': 'native', '-tls1_2': 'native', '-maxfraglen 512': 'node' },
    )
  })

  describe('Go', () => {
    before(async function () {
      if (spawnSync('go', ['version']).status !== 0) this.skip()
      await run('go', ['build', '-o', pki.path('go-tunnel'), clientSource('tunnel.go')])
    })
    itExchangesMessages((...args) => [pki.path('go-tunnel'), ...args], { '1.3': 'native', '1.2': 'native' })
  })

  describe('Java', () => {
    before(async function () {
      if (spawnSync('javac', ['-version']).status !== 0) this.skip()
      await run('javac', ['-d', pki.path('java'), clientSource('Tunnel.java')])
    })
    itExchangesMessages((...args) => ['java', '-cp', pki.path('java'), 'Tunnel', ...args], {
      '1.3': 'native',
      '1.2': 'native',
    })
  })

  describe('wolfSSL', () => {
    before(async function () {
      if (!hasHeader('wolfssl/options.h')) this.skip()
      await run('cc', ['-o', pki.path('wolfssl-tunnel'), clientSource('wolfssl-tunnel.c'), '-lwolfssl'])
    })
    itExchangesMessages((...args) => [pki.path('wolfssl-tunnel'), ...args], {
      default: 'native',
      '1.3': 'native',
      '1.2': 'native',
      x25519: 'native',
      tickets: 'native',
    })
  })

  describe('Mbed TLS', () => {
    before(async function () {
      if (!hasHeader('mbedtls/ssl.h')) this.skip()
      const libraries = ['-lmbedtls', '-lmbedx509', '-lmbedcrypto']
      await run('cc', ['-o', pki.path('mbed-tunnel'), clientSource('tunnel.c'), ...libraries])
    })
    itExchangesMessages((...args) => [pki.path('mbed-tunnel'), ...args], {
      default: 'native',
      cbc: 'node',
      'small-records': 'node',
    })
  })
})

function hasHeader(name: string): boolean {
  return spawnSync('cc', ['-fsyntax-only', '-xc', '-'], { input: `#include <${name}>` }).status === 0
}

async function echoMessages(client: MqttClient): Promise<void> {
  await client.subscribeAsync('device/echo', { qos: 1 })
  for (const size of PAYLOAD_SIZES) {
    const sent = randomBytes(size)
    const received = new Promise<Buffer>(resolve =>
      client.once('message', (_topic, payload) => resolve(payload)),
    )
    await client.publishAsync('device/echo', sent, { qos: 1 })
    assert.ok(sent.equals(await received), `a payload of ${size} bytes was altered`)
  }
}
