import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { connectAsync } from 'mqtt'
import { parseConfig } from '../../src/config/parse-config.ts'
import { createAuthority, issueCertificate } from '../../src/managed-etcd/certificate-authority.ts'
import { AdminCertificate } from '../../src/node/wiring/admin-certificate.ts'
import { CertificateWatcher } from '../../src/node/wiring/certificate-watcher.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { runCli } from '../cli/run-cli.ts'
import { describeNative } from '../listeners/support/tls-engines.ts'
import { Authority } from '../support/authority.ts'
import { BrokerProcess } from '../support/broker-process.ts'
import { eventually, until } from '../support/polling.ts'
import { silentLogger } from '../support/silent-logger.ts'

const DAY_MS = 86_400_000

describe('changed TLS files', function () {
  this.timeout(180_000)
  const ca = createAuthority('ca', Date.now())
  const issue = (subject: string, ageDays: number) =>
    issueCertificate(
      ca,
      { subject, hosts: ['127.0.0.1'], isClient: false, days: 90 },
      Date.now() - ageDays * DAY_MS,
    )
  const [expiring, renewed] = [issue('expiring', 89), issue('renewed', 0)]
  let directory: string
  let broker: BrokerProcess | undefined

  const path = (...names: string[]) => join(directory, ...names)

  /** Creates or updates a volume as the kubelet does: the files are links into `..data`, which is swapped atomically. */
  function mount(volume: string, files: { cert: string; key: string }) {
    const isNew = mkdirSync(path(volume), { recursive: true }) !== undefined
    const version = mkdtempSync(path(volume, '..version'))
    for (const name of ['cert', 'key'] as const) {
      writeFileSync(join(version, name), files[name])
      if (isNew) symlinkSync(`..data/${name}`, path(volume, name))
    }
    symlinkSync(version, path(volume, '..next'))
    renameSync(path(volume, '..next'), path(volume, '..data'))
    return { certFile: path(volume, 'cert'), keyFile: path(volume, 'key') }
  }

  async function servedName(url: string): Promise<unknown> {
    const socket = connect({ host: '127.0.0.1', port: Number(new URL(url).port), ca: ca.cert })
    await once(socket, 'secureConnect')
    const { subject } = socket.getPeerCertificate()
    socket.destroy()
    return subject.CN
  }

  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'grapevine-renewal-'))))
  afterEach(async () => {
    await broker?.stop()
    rmSync(directory, { recursive: true })
  })

  it('are applied once, and only when they are complete and no longer change', async () => {
    const tls = mount('secret', expiring)
    const config = parseConfig({ admin: { tls }, auth: { anonymous: true } })
    const server = await AdminCertificate.load(config, { clock: new SystemClock(), logger: silentLogger })
    const applied: unknown[] = []
    let warnings = 0
    const logger = { ...silentLogger, warn: () => warnings++ }
    const watcher = new CertificateWatcher(server, logger, () => applied.push(server.tls?.cert))
    const settle = async () => {
      for (let polls = 0; polls < 4; polls++) await watcher.poll()
    }
    const chain = `${renewed.cert}\n${ca.cert}`
    await settle()
    for (const [write, fault] of [
      [() => rmSync(tls.certFile), /does not exist/],
      [() => writeFileSync(tls.certFile, ''), /is not a certificate/],
      [() => writeFileSync(tls.certFile, renewed.cert), /is not the key of/],
      [
        () => {
          writeFileSync(tls.certFile, chain.slice(0, -100))
          writeFileSync(tls.keyFile, renewed.key)
        },
        /has no END line/,
      ],
    ] as const) {
      write()
      await settle()
      assert.match(watcher.fault ?? '', fault)
    }
    writeFileSync(tls.certFile, renewed.cert)
    await watcher.poll()
    writeFileSync(tls.certFile, chain)
    await settle()
    assert.deepEqual([applied, warnings, watcher.fault], [[chain], 4, undefined])
  })

  describeNative('on a node with workers', () => {
    it('reach both engines, WebSocket and the admin port without a command, despite another invalid pair', async () => {
      const devices = new Authority(directory, 'devices')
      const [kept, revoked] = [devices.issue('/CN=kept'), devices.issue('/CN=revoked')]
      devices.publishRevocations()
      const local = { host: '127.0.0.1', port: 0 }
      const tls = mount('secret', expiring)
      const mutual = {
        clientCaFile: devices.caFile,
        clientCrlFile: devices.crlFile,
        clientCertificate: 'optional',
      }
      const listeners = [
        { name: 'native', ...local, tls: { ...tls, ...mutual, engine: 'native' } },
        { name: 'node', ...local, tls: { ...tls, ...mutual, engine: 'node' } },
        { name: 'wss', ...local, tls, ws: {} },
        { name: 'torn', ...local, tls: mount('torn', issue('previous', 0)) },
      ]
      writeFileSync(path('ca'), ca.cert)
      writeFileSync(path('node.yaml'), JSON.stringify({ mqtt: { listeners }, admin: { tls } }))
      const node = (broker = BrokerProcess.withFlags(path('data'), {
        config: path('node.yaml'),
        'node.workers': '2',
      }))
      await node.untilReady()
      const admin = /https:\S+/.exec(node.stdout)?.[0] ?? ''
      const urls = (await node.listenerUrls()).slice(1)
      const status = async () => (await runCli(['status', '--admin', admin, '--admin-ca', path('ca')])).stdout
      const clients = await Promise.all(
        [kept, revoked].flatMap(({ cert, key }) =>
          urls.slice(0, 2).map(url => connectAsync(url, { cert, key, ca: ca.cert, reconnectPeriod: 0 })),
        ),
      )
      await eventually(async () => assert.match(await status(), /CN=expiring/))

      mount('secret', renewed)
      mount('torn', { cert: renewed.cert, key: expiring.key })
      devices.revoke(revoked)
      devices.publishRevocations()
      // Four servers in each of two workers.
      await node.until(() => new Set(node.stderr.match(/"node":"[^"]*".*"tls\.reloaded".*/g)).size === 8)
      await eventually(async () => assert.match(await status(), /changed TLS files are not in use.*torn/))
      assert.doesNotMatch(await status(), /CN=expiring/)
      assert.deepEqual(await Promise.all([admin, ...urls].map(servedName)), [
        'renewed',
        'renewed',
        'renewed',
        'renewed',
        'previous',
      ])
      await until(() => clients.slice(2).every(({ connected }) => !connected))
      for (const client of clients.slice(0, 2)) await client.publishAsync('t', '', { qos: 1 })
    })
  })
})
