import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt, { type IClientOptions, type IPublishPacket } from 'mqtt'
import { parse } from 'yaml'
import { PostgresServer } from '../../bench/peers/postgres-server.ts'
import type { RulesView } from '../../src/schemas/admin/rules.ts'
import { spawnCli } from '../cli/run-cli.ts'
import { until } from '../support/polling.ts'
import { startPrivateEtcd } from '../support/private-etcd.ts'
import { codeBlock } from './code-block.ts'
import { BrokerProcess, type ExtraConfig } from '../support/broker-process.ts'
import { adminFetch } from '../support/admin-fetch.ts'

const HOOKS = `export default {
  authenticate: () => true,
  publishFilters: ['#'],
  onPublish: async (_message, { source }) => ({ payload: source + ' ' + process.pid }),
}`
const rules = [{ name: 'origin', filters: ['#'], stamp: { user: '${user}' } }]

describe('rules and hooks in broker processes', function () {
  this.timeout(600_000)
  const cleanups: (() => Promise<unknown>)[] = []
  let directory: string
  let hooks: object

  const start = async (id: string, config: ExtraConfig, workers = 1): Promise<BrokerProcess> => {
    await mkdir(join(directory, id), { recursive: true })
    const node = { id, dataDir: join(directory, id, 'data'), workers }
    const broker = await BrokerProcess.start(join(directory, id), { ...config, node })
    cleanups.push(() => (workers > 1 ? broker.stop() : broker.kill()))
    return broker
  }
  const connect = async ({ mqttPort: port }: BrokerProcess, options: IClientOptions = {}) => {
    const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${port}`, {
      protocolVersion: 5,
      reconnectPeriod: 0,
      ...options,
    })
    cleanups.push(() => client.endAsync(true))
    return client.on('error', () => {})
  }
  const subscribe = async (broker: BrokerProcess): Promise<IPublishPacket[]> => {
    const packets: IPublishPacket[] = []
    const reader = (await connect(broker)).on('message', (_topic, _payload, packet) => packets.push(packet))
    await reader.subscribeAsync('#', { qos: 1 })
    return packets
  }
  const rulesOf = async ({ adminUrl }: BrokerProcess) =>
    (await (await adminFetch(`${adminUrl}/api/v1/rules`)).json()) as RulesView
  const cli = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await spawnCli(args)
    assert.equal(code, 0, stderr)
    return stdout
  }

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-pipeline-'))
    hooks = { file: join(directory, 'hooks.mjs'), timeoutMs: 60_000 }
    await writeFile(join(directory, 'hooks.mjs'), HOOKS)
  })
  afterEach(async () => {
    for (const cleanUp of cleanups.splice(0).reverse()) await cleanUp()
    await rm(directory, { recursive: true, force: true, maxRetries: 5 })
  })

  it('store typed columns and reject an invalid message, with the example of the manual', async () => {
    const server = await PostgresServer.start()
    cleanups.push(() => server.close())
    await server.query(codeBlock('docs/use/SINKS.md', 'sql', 'readings'))
    const example = codeBlock('docs/use/SINKS.md', 'yaml', 'rules:').replace(
      /postgres:\/\/\S+/,
      server.urlOf('admin'),
    )
    const config = parse(example) as ExtraConfig
    const broker = await start('a', { ...config, mqtt: { ...config['mqtt'], port: 0 } })
    const oven = await connect(broker)
    await assert.rejects(oven.publishAsync('telemetry/oven', '{"celsius":"hot"}', { qos: 1 }), { code: 0x99 })
    await oven.publishAsync('telemetry/oven', '{"celsius":180}', { qos: 1 })
    const rows = () => server.query('SELECT device, celsius FROM readings')
    await until(async () => (await rows()).length > 0)
    assert.deepEqual(await rows(), [{ device: 'oven', celsius: 180 }])
    const sample = ['--topic', 'telemetry/a', '--payload', '{"celsius":1}', '--admin', broker.adminUrl]
    assert.match(await cli('connectors', 'test', 'readings', ...sample), /mapped: .*"device":"a","celsius":1/)
  })

  it('are restored from a backup', async () => {
    const broker = await start('a', { rules })
    await until(async () => (await rulesOf(broker)).revision !== 0)
    const file = join(directory, 'a.backup')
    await cli('backup', file, '--admin', broker.adminUrl)
    await broker.stop()
    await rm(join(directory, 'a', 'data'), { recursive: true })
    await cli('restore', file, '--config', join(directory, 'a', 'grapevine.yaml'))
    assert.deepEqual((await rulesOf(await start('a', {}))).rules[0]?.definition, rules[0])
  })

  it('run in every worker, whose counters are added up', async () => {
    const broker = await start(
      'a',
      { rules, hooks, auth: {}, routing: { subackBarrier: 'all', barrierTimeoutMs: 30_000 } },
      2,
    )
    const packets = await subscribe(broker)
    for (let at = 0; at < 20; at++)
      await (await connect(broker, { clientId: `c${at}` })).publishAsync('a', '', { qos: 1 })
    await until(() => packets.length >= 20)
    assert.equal(new Set(packets.map(({ payload }) => String(payload))).size, 2)
    assert.equal((await rulesOf(broker)).rules[0]?.applied, 20)
  })

  it('process the will of a killed node with its user', async () => {
    const etcd = await startPrivateEtcd()
    cleanups.push(() => etcd.close())
    const config = { rules, hooks, coordination: { store: 'etcd', etcd: { endpoints: [etcd.url] } } }
    const [survivor, victim] = [await start('a', config), await start('b', config)]
    const packets = await subscribe(survivor)
    await connect(victim, { username: 'alice', will: { topic: 'status', payload: 'x', qos: 1 } })
    await victim.kill()
    await until(() => packets.length > 0)
    assert.match(String(packets[0]?.payload), /^will /)
    assert.equal(packets[0]?.properties?.userProperties?.['user'], 'alice')
  })

  it('publish a will whose hook was still running when its node was killed', async () => {
    const etcd = await startPrivateEtcd()
    cleanups.push(() => etcd.close())
    const coordination = { store: 'etcd', etcd: { endpoints: [etcd.url] } }
    const file = join(directory, 'endless.mjs')
    const called = join(directory, 'called')
    const stalledHook = `onPublish: () => new Promise(() => process.getBuiltinModule('fs').writeFileSync('${called}', '')),`
    await writeFile(file, HOOKS.replace(/onPublish: .*/, stalledHook))
    const packets = await subscribe(await start('a', { hooks, coordination }))
    const victim = await start('b', { hooks: { ...hooks, file }, coordination })
    const will = { topic: 'status', payload: 'x', qos: 1 } as const
    await connect(victim, { clientId: 'c', username: 'alice', will })
    // The takeover makes the will due, and its CONNACK waits for the hook. The next client's claim follows its writes to the store.
    const takeover = mqtt.connect(`mqtt://127.0.0.1:${victim.mqttPort}`, {
      clientId: 'c',
      username: 'alice',
      reconnectPeriod: 0,
    })
    takeover.on('error', () => {})
    cleanups.push(() => takeover.endAsync(true))
    await until(() => existsSync(called))
    await connect(victim, { clientId: 'next', username: 'alice' })
    await victim.kill()
    await until(() => packets.length > 0)
    assert.match(String(packets[0]?.payload), /^will /)
  })
})
