import assert from 'node:assert/strict'
import { mkdtemp, readdir, readlink, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt'
import { grapevine } from '../cli/run-cli.ts'
import { releasedSoftware } from '../compat/released-software.ts'
import { lastRelease } from '../compat/released.ts'
import { BrokerProcess } from '../support/broker-process.ts'
import { polling } from '../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { processTree } from '../support/process-tree.ts'

const { eventually } = polling({ timeoutMs: 120_000, intervalMs: 500 })

const NODE_IDS = ['a', 'b', 'c'] as const
type NodeId = (typeof NODE_IDS)[number]
const DEVICES = Array.from({ length: 45 }, (_, number) => `device-${number}`)

describe('three nodes with three workers and a dedicated, shared index', function () {
  this.timeout(600_000)
  let directory: string
  let etcd: PrivateEtcd
  const nodes = new Map<NodeId, BrokerProcess>()
  /** The acknowledged commands that each offline device has yet to receive. */
  let commands: string[] = []
  let status = ''

  const node = (id: NodeId): BrokerProcess => nodes.get(id) ?? assert.fail(`${id} is not running`)
  const ofWorker = (id: NodeId, metric: string, worker = 0): Promise<number> =>
    node(id).metric(`grapevine_${metric}{worker="${worker}"}`)

  async function start(id: NodeId, settings: object, program = grapevine): Promise<void> {
    const file = join(directory, `${id}.yaml`)
    const host = '127.0.0.1'
    const config = {
      node: { id, dataDir: join(directory, id), workers: 3, ...settings },
      // The workers share the port of a listener with its own limit.
      mqtt: { host, port: 0, listeners: [{ name: 'shared', host, port: 0, connectionsMax: 100 }] },
      mesh: { host, port: 0 },
      admin: { port: 0 },
      auth: { anonymous: true },
      coordination: { store: 'etcd', etcd: { endpoints: [etcd.url] } },
      retained: { sharedIndexMessagesMin: 10 },
    }
    await writeFile(file, JSON.stringify(config))
    nodes.set(id, BrokerProcess.withConfig(file, { program }))
    await node(id).untilReady()
  }

  async function untilReplicated(): Promise<void> {
    await eventually(async () => {
      for (const id of NODE_IDS)
        for (const worker of [0, 1, 2]) assert.equal(await ofWorker(id, 'replica_in_sync', worker), 1)
    })
  }

  async function restart(id: NodeId, signal: NodeJS.Signals, dedicatedIndexWorker: boolean): Promise<void> {
    await untilReplicated()
    await node(id).stop(signal)
    await start(id, { dedicatedIndexWorker })
  }

  const connect = (id: NodeId, options: IClientOptions = {}): MqttClient =>
    mqtt.connect(`mqtt://127.0.0.1:${node(id).mqttPort}`, { ...options, reconnectPeriod: 500 })

  /** Queues a command for every device, and replaces every status. */
  async function publish(id: NodeId, value: string): Promise<void> {
    const client = connect(id)
    await client.publishAsync('commands', value, { qos: 1 })
    for (const device of DEVICES)
      await client.publishAsync(`status/${device}`, value, { qos: 1, retain: true })
    await client.endAsync()
    commands.push(value)
    status = value
  }

  /** Connects all devices at once, checks that each gets its commands and its status, and disconnects them. */
  async function visitDevices(whileConnected?: () => Promise<void>): Promise<void> {
    const clients = await Promise.all(
      DEVICES.map(async (clientId, number) => {
        const client = connect(NODE_IDS[number % 3]!, { clientId, clean: false })
        const received = new Set<string>()
        client.on('message', (topic, payload) => received.add(`${topic} ${String(payload)}`))
        await client.subscribeAsync(['commands', `status/${clientId}`], { qos: 1 })
        const expected = [...commands.map(each => `commands ${each}`), `status/${clientId} ${status}`]
        await eventually(() =>
          assert.deepEqual(
            expected.filter(each => !received.has(each)),
            [],
            clientId,
          ),
        )
        await client.unsubscribeAsync(`status/${clientId}`)
        return client
      }),
    )
    commands = []
    await whileConnected?.()
    await Promise.all(clients.map(client => client.endAsync()))
  }

  async function untilDedicated(...ids: NodeId[]): Promise<void> {
    await eventually(async () => {
      for (const id of ids) {
        assert.equal(await ofWorker(id, 'mqtt_sessions'), 0, id)
        for (const worker of [0, 1, 2])
          assert.equal(await ofWorker(id, 'retained_own_index', worker), Number(worker === 0), id)
      }
    })
  }

  async function firstWorkerPid(id: NodeId): Promise<number> {
    for (const pid of processTree(node(id).pid))
      for (const fd of await readdir(`/proc/${pid}/fd`))
        if ((await readlink(`/proc/${pid}/fd/${fd}`).catch(() => '')) === join(directory, id, 'store/LOCK'))
          return pid
    throw new Error('the first worker is not running')
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-dedicated-'))
    etcd = await startPrivateEtcd()
    const released = join(await releasedSoftware((await lastRelease()).commit), 'bin/grapevine.js')
    await Promise.all(NODE_IDS.map(id => start(id, {}, released)))
    await publish('a', 'initial')
    commands = []
    await visitDevices()
  })

  after(async () => {
    await Promise.all([...nodes.values()].map(each => each.stop('SIGKILL')))
    await etcd.close()
    await rm(directory, { recursive: true, force: true, maxRetries: 10 })
  })

  it('lose nothing when the setting is switched on in a rolling upgrade from the latest release', async () => {
    assert((await ofWorker('a', 'mqtt_sessions')) > 0)
    // Node a starts with its sessions or gets them by failover. The old nodes then drain to it.
    for (const [id, signal] of [
      ['a', 'SIGKILL'],
      ['b', 'SIGTERM'],
      ['c', 'SIGTERM'],
    ] as const) {
      await publish(id, `before ${id} is upgraded`)
      await restart(id, signal, true)
      await untilDedicated('a', id)
    }
    await visitDevices()
  })

  it('pass no client to a first worker, whichever way the worker is chosen', async () => {
    const urls = await node('a').listenerUrls()
    assert.equal(urls.length, 2)
    const withoutIds = await Promise.all(
      urls.flatMap(url => Array.from({ length: 20 }, () => mqtt.connectAsync(url, { clientId: '' }))),
    )
    await visitDevices(async () => {
      for (const id of NODE_IDS) assert.equal(await ofWorker(id, 'mqtt_connections'), 0, id)
    })
    await Promise.all(withoutIds.map(client => client.endAsync()))
  })

  it('keep their clients and every status when a first worker is killed', async () => {
    const client = connect('a')
    await client.subscribeAsync('unused')
    let closes = 0
    client.on('close', () => closes++)
    await publish('a', 'before the kill')
    process.kill(await firstWorkerPid('a'), 'SIGKILL')
    await publish('a', 'after the kill')
    await visitDevices()
    await untilDedicated(...NODE_IDS)
    assert.equal(closes, 0)
    await client.endAsync()
  })

  it('lose nothing when the setting is switched off', async () => {
    await publish('b', 'before the switch')
    await restart('a', 'SIGTERM', false)
    await visitDevices(async () => assert((await ofWorker('a', 'mqtt_connections')) > 0))
  })
})
