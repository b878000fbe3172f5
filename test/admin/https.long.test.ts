import assert from 'node:assert/strict'
import { copyFile, mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt from 'mqtt'
import { runCli } from '../cli/run-cli.ts'
import { Authority } from '../support/authority.ts'
import { BrokerProcess } from '../support/broker-process.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'

describe('broker processes without plain ports', function () {
  this.timeout(180_000)
  const brokers: BrokerProcess[] = []
  let directory: string
  let etcd: PrivateEtcd
  let authority: Authority
  let adminTls: Record<'admin.tls.certFile' | 'admin.tls.keyFile', string>
  let mqttTls: Record<string, string>

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-https-'))
    etcd = await startPrivateEtcd()
    authority = new Authority(directory, 'ca')
    const { certFile, keyFile } = authority.issue('/CN=node', { names: 'IP:127.0.0.1' })
    adminTls = { 'admin.tls.certFile': certFile, 'admin.tls.keyFile': keyFile }
    mqttTls = {
      'mqtt.enabled': 'false',
      'mqtt.tls.host': '127.0.0.1',
      'mqtt.tls.port': '0',
      'mqtt.tls.certFile': certFile,
      'mqtt.tls.keyFile': keyFile,
    }
  })
  afterEach(() => Promise.all(brokers.splice(0).map(broker => broker.stop())))
  after(async () => {
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  })

  async function start(id: string, flags: Record<string, string>) {
    const broker = BrokerProcess.withFlags(join(directory, id), {
      'node.id': id,
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      'sessions.drainTimeoutMs': '0',
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': etcd.url,
      ...mqttTls,
      ...flags,
    })
    brokers.push(broker)
    const [, mqttUrl = '', adminUrl = ''] = (await broker.untilReady()).stdout.split('  ')
    return { broker, mqttUrl, adminUrl }
  }

  it('start with grapevine dev', async () => {
    const flags = { ...adminTls, ...mqttTls, nodes: 2, 'admin-port': 0, 'data-dir': join(directory, 'dev') }
    const dev = BrokerProcess.dev(Object.entries(flags).map(([key, value]) => `--${key}=${value}`))
    brokers.push(dev)
    assert.match((await dev.untilReady()).stdout, /^node-1 +mqtts:\S+ +https:/m)
  })

  it('run workers, fail over and reload', async () => {
    const [a, b, c] = await Promise.all([
      start('a', { ...adminTls, 'node.workers': '2' }),
      start('b', { 'admin.enabled': 'false', 'node.workers': '2' }),
      start('c', adminTls),
    ])
    assert.equal(b.adminUrl, '-')
    const command = async (...args: string[]): Promise<string> => {
      const { code, stdout, stderr } = await runCli([
        ...args,
        '--admin',
        a.adminUrl,
        '--admin-ca',
        authority.caFile,
      ])
      assert.equal(code, 0, stderr)
      return stdout
    }
    const hadSession = async (url: string): Promise<boolean | undefined> => {
      const options = { ca: await readFile(authority.caFile), clientId: 'lamp', clean: false }
      const client = await mqtt.connectAsync(url, options, false)
      await client.endAsync()
      return (client as unknown as { connackPacket: { sessionPresent: boolean } }).connackPacket
        .sessionPresent
    }
    assert.equal(await hadSession(c.mqttUrl), false)
    await command('status', '--wait', 'healthy', '--nodes', '3')
    await c.broker.kill()
    assert.doesNotMatch(await command('status', '--wait', 'failover'), /^c /m)
    assert.equal(await hadSession(b.mqttUrl), true)

    const next = new Authority(directory, 'next')
    const { certFile, keyFile } = next.issue('/CN=node', { names: 'IP:127.0.0.1' })
    await copyFile(certFile, adminTls['admin.tls.certFile'])
    await copyFile(keyFile, adminTls['admin.tls.keyFile'])
    await command('reload')
    authority = next
    assert.match(await command('reload', '--all'), /^b reloaded/m)
  })
})
