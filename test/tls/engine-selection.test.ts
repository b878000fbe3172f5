import assert from 'node:assert/strict'
import type { ConnectionOptions } from 'node:tls'
import { connectAsync, type MqttClient } from 'mqtt'
import type { TestPki } from '../auth/test-pki.ts'
import { runCli, spawnCli } from '../cli/run-cli.ts'
import { eventually } from '../support/polling.ts'
import { describeNative } from '../listeners/support/tls-engines.ts'
import { untilConnections, createPki, startTlsBroker, type TlsBroker } from './tls-broker.ts'

const OLD_DEVICE = { maxVersion: 'TLSv1.2', ciphers: 'ECDHE-ECDSA-AES128-SHA256' } as const
const UNAVAILABLE = String.raw`\S+\.node (does not exist|cannot be loaded)`

/** Makes the addon fail to load even if it has been built, by opening this script in its place. */
const BREAK_ADDON = `
  const { dlopen } = process
  process.dlopen = (module, path) => dlopen(module, path.includes('grapevine-tls.') ? __filename : path)
`

describe('tls.engine', function () {
  this.timeout(120_000)
  let pki: TestPki
  let withoutAddon: string
  let broker: TlsBroker
  const cleanups: (() => Promise<unknown>)[] = []

  beforeEach(() => {
    pki = createPki()
    withoutAddon = `--require=${pki.write('break-addon.cjs', BREAK_ADDON)}`
  })
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup()
    pki.remove()
  })

  async function start(options: Parameters<typeof startTlsBroker>[1]): Promise<void> {
    broker = await startTlsBroker(pki, options)
    cleanups.push(() => broker.stop())
  }

  async function connect(
    options: Pick<ConnectionOptions, 'minVersion' | 'maxVersion' | 'ciphers'> = {},
  ): Promise<MqttClient> {
    const client = await connectAsync(
      `mqtts://127.0.0.1:${broker.tlsPort}`,
      { rejectUnauthorized: false, reconnectPeriod: 0, ...options },
      false,
    )
    cleanups.push(() => client.endAsync(true))
    return client
  }

  const cli = async (command: string): Promise<string> =>
    (await runCli([command, '--admin', broker.adminUrl])).stdout
  const loggedEngines = (): string[] =>
    Array.from(
      broker.output.matchAll(/"level":"(\w+)".*"tls\.engine".*"engine":"(\w+)"/g),
      ([, level, engine]) => `${level} ${engine}`,
    )

  function configFile(mqtt: object, workers = 1): string {
    const node = { dataDir: pki.path('data'), workers }
    const address = { host: '127.0.0.1', port: 0 }
    return pki.write(
      'node.yaml',
      JSON.stringify({ node, admin: address, auth: { anonymous: true }, mqtt: { ...address, ...mqtt } }),
    )
  }

  function nativeListener(): object {
    const tls = { certFile: pki.path('server.pem'), keyFile: pki.path('server.key'), engine: 'native' }
    return { name: 'fleet', host: '127.0.0.1', port: 0, tls }
  }

  it('auto falls back to Node without the addon, and says why', async () => {
    await start({ nodeArgs: [withoutAddon] })
    await connect()
    await untilConnections(broker, { native: 0, node: 1 })
    assert.deepEqual(loggedEngines(), ['info node'])
    assert.match(await cli('status'), new RegExp(`TLS engine node, because ${UNAVAILABLE}`))
  })

  for (const workers of [1, 2])
    it(`native refuses to start without the addon (workers: ${workers})`, async () => {
      const file = configFile({ listeners: [nativeListener()] }, workers)
      const { code, stderr } = await spawnCli(['start', '--config', file], { NODE_OPTIONS: withoutAddon })
      assert.match(
        stderr,
        new RegExp(`fleet: tls.engine: is native, but ${UNAVAILABLE}.*npm run build:native`),
      )
      assert.equal(code, 2)
    })

  it('native fails config check under a TLS flag of Node', async () => {
    const file = configFile({ tls: { engine: 'native' } })
    const { code, stderr } = await spawnCli(['config', 'check', file], { NODE_OPTIONS: '--tls-max-v1.2' })
    assert.match(stderr, /mqtt\.tls\.engine: is native, but --tls-max-v1\.2 applies only to Node's TLS/)
    assert.equal(code, 2)
  })

  it('auto selects Node under a TLS flag of Node, which also applies to workers', async () => {
    await start({ workers: 2, nodeArgs: ['--tls-max-v1.2'] })
    await assert.rejects(connect({ minVersion: 'TLSv1.3' }))
    await connect()
    await untilConnections(broker, { native: 0, node: 1 })
    assert.match(await cli('status'), /TLS engine node, because --tls-max-v1\.2 applies/)
  })

  describeNative('with the addon', () => {
    it('node does not use it', async () => {
      await start({ tls: { engine: 'node' } })
      await connect()
      await untilConnections(broker, { native: 0, node: 1 })
      assert.match(await cli('status'), /TLS engine node$/m)
    })

    it('native passes old devices to Node, and the metric covers all workers', async () => {
      await start({ workers: 2, tls: { engine: 'native' } })
      const clients = await Promise.all([connect(), connect(), connect(), connect(OLD_DEVICE)])
      await untilConnections(broker, { native: 3, node: 1 })
      assert.deepEqual(loggedEngines(), ['info native'])
      assert.ok((await cli('status')).includes(`mqtts://127.0.0.1:${broker.tlsPort}: TLS engine native\n`))
      for (const client of clients) await client.endAsync()
      await untilConnections(broker, { native: 0, node: 0 })
    })

    it('auto uses it, and warns when a reload brings a server key that it does not support', async () => {
      await start({})
      await connect()
      await cli('reload')
      pki.issue('server', { by: 'ca', key: ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-521'] })
      await cli('reload')
      await connect()
      await untilConnections(broker, { native: 1, node: 1 })
      assert.match(await cli('status'), /TLS engine node, because the server key/)
      await eventually(() => assert.deepEqual(loggedEngines(), ['info native', 'warn node']))
    })
  })
})
