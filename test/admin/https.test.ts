import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { copyFile, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { connect as connectTls } from 'node:tls'
import mqtt from 'mqtt'
import { readCa } from '../../cli/admin/admin-options.ts'
import { adminHttpClient } from '../../cli/admin/admin-client.ts'
import { parseConfig, type GrapevineNode, type NodeConfigInput } from '../../src/grapevine.ts'
import { createAuthority, issueCertificate } from '../../src/managed-etcd/certificate-authority.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { openSharedCoordination, type SharedCoordination } from '../../src/node/wiring/shared-coordination.ts'
import { runCli } from '../cli/run-cli.ts'
import { Authority, type Issued } from '../support/authority.ts'
import { silentLogger } from '../support/silent-logger.ts'

describe('admin.tls, admin.enabled and mqtt.enabled', function () {
  this.timeout(60_000)
  const nodes: GrapevineNode[] = []
  let root: string
  let directory: string
  let shared: SharedCoordination
  let authority: Authority
  let ca: string
  let tls: { certFile: string; keyFile: string }

  const filesOf = ({ certFile, keyFile }: Issued) => ({ certFile, keyFile })

  before(async () => {
    root = await mkdtemp(join(tmpdir(), 'grapevine-https-'))
    authority = new Authority(root, 'ca')
    ca = readCa('test', authority.caFile)
    tls = filesOf(authority.issue('/CN=node', { names: 'IP:127.0.0.1' }))
  })
  beforeEach(async () => {
    directory = await mkdtemp(join(root, 'test-'))
    shared = await openSharedCoordination(join(directory, 'coordination'))
  })
  afterEach(async () => {
    await Promise.all(nodes.splice(0).map(node => node.stop()))
    await shared.close()
  })
  after(() => rm(root, { recursive: true, force: true }))

  async function start(id: string, admin: NodeConfigInput['admin'], others: NodeConfigInput = {}) {
    const local = { host: '127.0.0.1', port: 0 }
    const config = parseConfig({
      node: { id, dataDir: join(directory, id) },
      mqtt: local,
      mesh: local,
      admin: { ...local, ...admin },
      auth: { anonymous: true },
      ...others,
    })
    const node = await createNode(config, {
      coordinationStore: shared.coordinationStore,
      logger: silentLogger,
    })
    nodes.push(node)
    await node.whenReady()
    return node
  }

  const command = ({ adminUrl }: { adminUrl: string }, ...args: string[]) =>
    runCli([...args, '--admin', adminUrl, '--admin-ca', authority.caFile])
  const portOf = ({ adminUrl }: GrapevineNode): number => Number(new URL(adminUrl).port)

  async function assertExit(run: ReturnType<typeof runCli>, code: number, output: RegExp): Promise<void> {
    const result = await run
    assert.match(result.stdout + result.stderr, output)
    assert.equal(result.code, code)
  }

  it('serves the API, dashboard, metrics and probes over HTTPS only', async () => {
    const { adminUrl } = await start('a', { tls })
    const client = adminHttpClient(new URL(adminUrl), ca)
    const statusOf = async (method: string, path: string, headers = {}): Promise<number> => {
      const { statusCode, body } = await client.request({ url: new URL(path, adminUrl), method, headers })
      await body.dump()
      return statusCode
    }
    for (const path of ['/', '/health', '/ready', '/metrics', '/api/v1/status']) {
      assert.equal(await statusOf('GET', path), 200, path)
      assert.equal((await fetch(adminUrl.replace('https', 'http') + path)).status, 426, path)
    }
    const reloadFrom = (origin: string) => statusOf('POST', '/api/v1/reload', { origin })
    assert.deepEqual([await reloadFrom(adminUrl), await reloadFrom('https://other.example')], [200, 403])
    const env = { GRAPEVINE_ADMIN_CA: authority.caFile }
    await assertExit(runCli(['status', '--admin', new URL(adminUrl).host], env), 0, /https:\/\/127/)
  })

  it('accepts a PROXY header before the handshake, and stops during a handshake', async () => {
    const node = await start('a', { tls })
    const stalled = connect(portOf(node), '127.0.0.1').on('error', () => undefined)
    stalled.write(Buffer.of(0x16))
    const raw = connect(portOf(node), '127.0.0.1')
    await new Promise(resolve => raw.write('PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\n', resolve))
    const socket = connectTls({ socket: raw, host: '127.0.0.1', ca })
    socket.write('GET /health HTTP/1.0\r\n\r\n')
    assert.match(await text(socket), /^HTTP\/1.1 200/)
    await Promise.all([once(stalled.resume(), 'close'), node.stop()])
  })

  it('reloads the certificate, keeps the old one if the files are bad, and reports its expiry', async () => {
    const own = { certFile: join(directory, 'cert'), keyFile: join(directory, 'key') }
    const expired = authority.issue('/CN=old', { names: 'DNS:localhost', hasExpired: true })
    const renewed = authority.issue('/CN=new', { names: 'DNS:localhost' })
    await Promise.all([copyFile(expired.certFile, own.certFile), copyFile(expired.keyFile, own.keyFile)])
    const node = await start('a', { host: 'localhost', tls: own })
    const expiry = () =>
      node
        .metrics()
        .find(({ name }) => name === 'admin_certificate_expires_seconds')
        ?.read()

    await copyFile(renewed.certFile, own.certFile)
    await assert.rejects(node.reload(), { code: 'TLS_FILES_UNUSABLE', message: /^admin.tls.keyFile/ })
    await assertExit(command(node, 'status'), 1, /has expired; replace the files of admin.tls/)
    assert.equal(expiry(), Date.UTC(2020, 1, 1) / 1000)

    await copyFile(renewed.keyFile, own.keyFile)
    await node.reload()
    await assertExit(command(node, 'status'), 0, /https:\/\/localhost/)
    assert.equal(expiry(), new X509Certificate(renewed.cert).validToDate.getTime() / 1000)
  })

  it('warns in status during the last seventh of the lifetime of the certificate', async () => {
    const own = { certFile: join(directory, 'cert'), keyFile: join(directory, 'key') }
    const install = async (ageDays: number) => {
      const request = { subject: 'a', hosts: ['127.0.0.1'], isClient: false, days: 100 }
      const { cert, key } = issueCertificate(
        createAuthority('ca', 0),
        request,
        Date.now() - ageDays * 86_400_000,
      )
      await Promise.all([writeFile(own.certFile, cert), writeFile(own.keyFile, key)])
    }
    await install(95)
    const node = await start('a', { tls: own })
    const status = () => runCli(['status', '--admin', node.adminUrl, '--admin-ca', own.certFile])
    await assertExit(status(), 0, /admin.tls.certFile expires at/)
    await install(85)
    await node.reload()
    await assertExit(status(), 0, /^(?![^]*expires at)/)
  })

  it('explains a wrong scheme, CA or host name, without waiting', async () => {
    const [{ adminUrl }, plain] = await Promise.all([start('a', { tls }), start('b', {})])
    const status = (url: string, caFile?: string) =>
      runCli(['status', '--wait', '--admin', url, ...(caFile ? ['--admin-ca', caFile] : [])])
    await assertExit(status(adminUrl.replace('https', 'http')), 1, /serves only HTTPS; use https:/)
    await assertExit(status(plain.adminUrl.replace('http', 'https')), 1, /does not serve HTTPS; use http:/)
    await assertExit(status(adminUrl, authority.caFile), 0, /: ready/)
    for (const caFile of [undefined, new Authority(directory, 'other').caFile])
      await assertExit(status(adminUrl, caFile), 1, /unknown CA .*--admin-ca FILE/)
    await assertExit(
      status(adminUrl.replace('127.0.0.1', 'localhost'), authority.caFile),
      1,
      /127.0.0.1, not for localhost/,
    )
    await assertExit(status(adminUrl, tls.keyFile), 2, /--admin-ca: .* is not a certificate/)
    await assertExit(status(adminUrl, join(root, 'none')), 2, /cannot be read \(ENOENT\)/)
  })

  it('visits every node with the CA, but none over plain HTTP', async () => {
    const [a] = await Promise.all([start('a', { tls }), start('b', { tls })])
    assert.equal((await command(a, 'status', '--wait', 'failover', '--nodes', '2')).code, 0)
    await assertExit(command(a, 'backup', '--all', join(directory, 'first')), 0, /2 nodes/)
    await start('c', {})
    assert.equal((await command(a, 'status', '--wait', 'failover', '--nodes', '3')).code, 0)
    await assertExit(command(a, 'backup', '--all', join(directory, 'second')), 1, /http:\S+ is not HTTPS/)
    await assertExit(command(a, 'reload', '--all'), 0, /^c reloaded/m)
    await assertExit(command(a, 'mode', 'set', 'gossip'), 0, /already gossip/)
  })

  it('opens no disabled port, and administers that node through another', async () => {
    const a = await start('a', { tls })
    // The port is taken, so an attempt to open it would fail the start.
    const closed = { enabled: false, host: '0.0.0.0', port: portOf(a) }
    const b = await start('b', closed, { mqtt: { ...closed, tls: { ...tls, host: '127.0.0.1', port: 0 } } })
    assert.deepEqual([b.adminUrl, b.listeners], ['', [`mqtts://${b.mqttAddress}`]])
    const client = await mqtt.connectAsync(`mqtts://${b.mqttAddress}`, { ca, clientId: 'lamp', clean: false })
    await client.subscribeAsync('lamp/set')
    await client.endAsync()
    await assertExit(command(a, 'status', '--wait', 'failover', '--nodes', '2'), 0, /^b .*:\d+ +-$/m)
    await assertExit(command(a, 'sessions', 'lamp'), 0, /lamp\/set/)
    await assertExit(command(a, 'reload', '--all'), 0, /^b reloaded/m)
    await assertExit(command(a, 'backup', '--all', join(directory, 'backup')), 1, /b has no admin port/)
  })

  it('embeds a node without any port', async () => {
    const off = { enabled: false }
    const config = parseConfig({ node: { dataDir: join(directory, 'a') }, mqtt: off, admin: off })
    const node = await createNode(config, { logger: silentLogger })
    nodes.push(node)
    await node.whenReady()
    assert.deepEqual([node.adminUrl, node.mqttAddress, node.listeners], ['', '', []])
    const received = Promise.withResolvers<string>()
    await node.subscribe('t', ({ payload }) => received.resolve(payload.toString()))
    await node.publish({ topic: 't', payload: 'on' })
    assert.equal(await received.promise, 'on')
  })

  it('refuses contradictory settings and unusable files', async () => {
    const file = join(directory, 'node.yaml')
    await writeFile(file, 'auth: { anonymous: true }')
    const check = (...flags: string[]) =>
      runCli(['config', 'check', file, ...flags], { GRAPEVINE_ADMIN_CA: authority.caFile })
    const cert = `--admin.tls.certFile=${tls.certFile}`
    await assertExit(check(cert, `--admin.tls.keyFile=${tls.keyFile}`), 0, /valid/)
    await assertExit(check(cert), 2, /admin.tls.keyFile .*is required/)
    await assertExit(
      check(cert, `--admin.tls.keyFile=${tls.certFile}`),
      2,
      /admin.tls.keyFile: .* not a private key/,
    )
    await assertExit(check(cert, '--admin.enabled=false'), 2, /no port for admin.tls/)
    await assertExit(check('--mqtt.enabled=false'), 2, /mqtt.enabled .*no other listener/)
    await assertExit(runCli(['dev', '--admin.enabled=false']), 2, /dev needs admin.enabled/)
  })
})
