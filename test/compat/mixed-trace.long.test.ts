import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connectAsync, type IClientOptions, type MqttClient } from 'mqtt'
import type { ExplanationView } from '../../src/schemas/admin/routing.ts'
import { runCli } from '../cli/run-cli.ts'
import { BrokerProcess, strictBarrierFlags } from '../support/broker-process.ts'
import { until } from '../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { RunningTrace } from '../support/running-trace.ts'
import { releasedSoftware } from './released-software.ts'

const TOKEN = 'the-token-of-this-test'
/** Enough client ids to reach both workers. */
const DEVICES = ['d0', 'd1', 'd2', 'd3', 'd4', 'd5', 'd6', 'd7']

describe('trace and explain with tenants, two workers and a node of release 0.7.0', function () {
  this.timeout(600_000)
  let directory: string
  let etcd: PrivateEtcd
  let current: BrokerProcess
  let released: BrokerProcess
  let clients: MqttClient[] = []
  let publisher: MqttClient

  async function cli(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await runCli([...args, '--admin', current.adminUrl], {
      GRAPEVINE_ADMIN__TOKEN: TOKEN,
    })
    assert.equal(code, 0, stderr)
    return stdout
  }

  async function connect(node: BrokerProcess, clientId: string, options: IClientOptions = {}) {
    const login = { username: 'root', password: 'password', ...options }
    const client = await connectAsync({
      host: '127.0.0.1',
      port: node.mqttPort,
      protocolVersion: 5,
      reconnectPeriod: 0,
      clientId,
      ...login,
    })
    clients.push(client)
    return client
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-mixed-trace-'))
    etcd = await startPrivateEtcd()
    const flags = {
      ...strictBarrierFlags,
      'admin.token': TOKEN,
      'auth.anonymous': 'false',
      'auth.directory': 'true',
      'auth.tenants': 'true',
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': etcd.url,
    }
    const program = join(await releasedSoftware('4df7eacab'), 'bin/grapevine.js')
    released = BrokerProcess.withFlags(join(directory, 'old'), { ...flags, 'node.id': 'old' }, { program })
    await released.untilReady()
    current = BrokerProcess.withFlags(join(directory, 'new'), {
      ...flags,
      'node.id': 'new',
      'node.workers': '2',
    })
    await current.untilReady()
    await cli('tenants', 'set', 'acme')
    for (const user of ['root', 'acme:admin']) {
      const args = ['users', 'add', user, '--superuser', '--admin', current.adminUrl]
      const { code, stderr } = await runCli(args, { GRAPEVINE_ADMIN__TOKEN: TOKEN }, 'password')
      assert.equal(code, 0, stderr)
    }
  })

  beforeEach(async () => {
    publisher = await connect(current, 'publisher')
  })

  afterEach(async () => {
    await Promise.all(clients.map(client => client.endAsync()))
    clients = []
  })

  after(async () => {
    await Promise.all([current, released].map(node => node.stop('SIGKILL')))
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  })

  it('explains the subscribers of every worker, and names the older node', async () => {
    for (const device of DEVICES) await (await connect(current, device)).subscribeAsync('a')
    const { local, remote, outdated } = JSON.parse(await cli('explain', 'a', '--json')) as ExplanationView
    assert.ok(local.total > 0 && remote!.total > 0)
    assert.deepEqual([...local.clients, ...remote!.clients].map(({ clientId }) => clientId).sort(), DEVICES)
    assert.deepEqual(outdated, ['old'])
  })

  it('shows outcomes on both workers, and claims none for the older node', async () => {
    for (const device of DEVICES) await (await connect(current, device)).subscribeAsync('b')
    await (await connect(released, 'legacy')).subscribeAsync('b')
    const trace = await RunningTrace.start(current.adminUrl, { filter: 'b' }, TOKEN)
    await until(async () => {
      await publisher.publishAsync('b', 'x')
      const { spans } = await trace.read()
      const recipients = new Set(spans.flatMap(({ attributes }) => attributes['grapevine.recipient'] ?? []))
      assert.ok(!recipients.has('legacy'))
      const onOld = spans.filter(({ nodeId }) => nodeId === 'old').flatMap(({ events }) => events)
      return recipients.size === DEVICES.length && onOld.some(({ name }) => name === 'delivered')
    })
    assert.deepEqual((await trace.read()).outdated, ['old'])
    await trace.stop()
  })

  it('sends the older node nothing that it would refuse', async () => {
    await (await connect(current, 'reader')).subscribeAsync('c')
    await (await connect(released, 'legacy')).subscribeAsync('c')
    const onOld = await RunningTrace.start(released.adminUrl, { filter: 'c' }, TOKEN)
    const ofClient = await RunningTrace.start(current.adminUrl, { clientId: 'publisher' }, TOKEN)
    await until(async () => {
      await publisher.publishAsync('c', 'x', { qos: 1 })
      const pages = await Promise.all([onOld.read(), ofClient.read()])
      return pages.every(({ spans }) => spans.filter(({ name }) => name === 'publish').length >= 3)
    })
    assert.doesNotMatch(released.stderr + current.stderr, /malformed/i)
    await Promise.all([onOld.stop(), ofClient.stop()])
  })

  it('follows a client of a tenant under its full id, and no namesake', async () => {
    const tenant = { username: 'acme:admin' }
    await (await connect(current, 'lamp', tenant)).subscribeAsync('d')
    await (await connect(current, 'lamp')).subscribeAsync('d')
    const sender = await connect(released, 'sender', tenant)
    const trace = await RunningTrace.start(current.adminUrl, { clientId: '$tenant/acme/lamp' }, TOKEN)
    await until(async () => {
      await publisher.publishAsync('d', 'x', { qos: 1 })
      await sender.publishAsync('d', 'x', { qos: 1 })
      return (await trace.read()).spans.length >= 3
    })
    for (const { attributes } of (await trace.read()).spans) {
      assert.equal(attributes['messaging.destination.name'], '$tenant/acme/d')
      assert.equal(attributes['grapevine.recipient'], '$tenant/acme/lamp')
    }
    await trace.stop()
  })
})
