import assert from 'node:assert/strict'
import { mkdtemp, readdir, readlink, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt, { type MqttClient } from 'mqtt'
import { preferredWorker } from '../../core/preferred-worker.ts'
import { runCli } from '../cli/run-cli.ts'
import { addUser, api, change, PASSWORD } from '../directory/support.ts'
import { BrokerProcess } from '../support/broker-process.ts'
import { Mosquitto } from '../support/mosquitto.ts'
import { polling } from '../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { processTree, untilGone } from '../support/process-tree.ts'

const { eventually } = polling({ timeoutMs: 120_000, intervalMs: 500 })

const WORKERS = 3
const QUOTA = 100
const QUOTA_EXCEEDED = 0x97

type Server = Pick<BrokerProcess, 'mqttPort'>

const urlOf = ({ mqttPort }: Server): string => `mqtt://127.0.0.1:${mqttPort}`
const numbered = (prefix: string, length: number): string[] =>
  Array.from({ length }, (_, number) => `${prefix}/${number}`)

async function runToSuccess(...args: string[]): Promise<void> {
  const { code, stderr } = await runCli(args)
  assert.equal(code, 0, stderr)
}

describe('three nodes with three workers, a tenant, a bridge and a link', function () {
  this.timeout(600_000)
  let directory: string
  let etcd: PrivateEtcd
  let mosquitto: Mosquitto
  let a: BrokerProcess, b: BrokerProcess, c: BrokerProcess, us: BrokerProcess
  let cloud: Server
  const processes: BrokerProcess[] = []
  /** The acknowledged values. Topics below `state/` belong to the tenant. */
  const expected = new Map<string, string>()
  let clientCount = 0

  function start(id: string, flags: Record<string, string>): Promise<BrokerProcess> {
    const node = BrokerProcess.withFlags(join(directory, id), {
      'node.id': id,
      'node.secretsDir': directory,
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      ...flags,
    })
    processes.push(node)
    return node.untilReady()
  }

  function startMember(id: string): Promise<BrokerProcess> {
    return start(id, {
      'node.cluster': 'eu',
      'node.workers': String(WORKERS),
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': etcd.url,
      'auth.directory': 'true',
      'auth.tenants': 'true',
      'retained.sharedIndexMessagesMin': '50',
    })
  }

  async function addConnector(node: BrokerProcess, name: string, definition: object): Promise<void> {
    await eventually(async () => {
      const { status, error } = await api(node, 'PUT', `connectors/${name}`, {
        definition: { name, ...definition },
      })
      assert(status < 300, error?.message)
    })
  }

  /** Runs the task with a client that reaches a worker other than the first. */
  async function withClient(
    server: Server,
    prefix: string,
    task: (client: MqttClient) => Promise<unknown>,
  ): Promise<void> {
    do clientCount++
    while (preferredWorker(`c${clientCount}`, WORKERS) === 0)
    const client = await mqtt.connectAsync(urlOf(server), {
      clientId: `c${clientCount}`,
      username: prefix.startsWith('state') ? 'acme:device' : 'root',
      password: PASSWORD,
      protocolVersion: 5,
      // Otherwise MQTT.js does not send a repeated SUBSCRIBE.
      resubscribe: false,
    })
    await task(client).finally(() => client.endAsync(true))
  }

  /** Returns the number of messages that the quota refused. */
  async function publish(server: Server, prefix: string, count: number, value: string): Promise<number> {
    let refusals = 0
    await withClient(server, prefix, async client => {
      for (const topic of numbered(prefix, count)) {
        try {
          await client.publishAsync(topic, value, { qos: 1, retain: true })
          expected.set(topic, value)
        } catch (error) {
          if ((error as { code?: number }).code !== QUOTA_EXCEEDED) throw error
          refusals++
        }
      }
    })
    return refusals
  }

  async function publishEverywhere(value: string): Promise<void> {
    await Promise.all([
      publish(a, 'linked/eu', 30, value),
      publish(us, 'linked/us', 30, value),
      publish(a, 'bridged/eu', 30, value),
      publish(cloud, 'bridged/cloud', 30, value),
    ])
  }

  async function assertRetained(prefix: string, ...servers: Server[]): Promise<void> {
    const wanted = new Map([...expected].filter(([topic]) => topic.startsWith(prefix)))
    for (const server of servers)
      await withClient(server, prefix, async client => {
        const received = new Map<string, string>()
        client.on('message', (topic, payload, { retain }) => retain && received.set(topic, String(payload)))
        await eventually(async () => {
          await client.subscribeAsync(`${prefix}/#`, { qos: 1 })
          assert.deepEqual(received, wanted)
        })
      })
  }

  async function assertAllRetained(): Promise<void> {
    await assertRetained('linked', a, b, c, us)
    await assertRetained('bridged', a, b, c, cloud)
    await assertRetained('state', a, b, c)
  }

  async function assertThreeIndexes(): Promise<void> {
    await eventually(async () => {
      for (const node of [a, b, c])
        for (let worker = 0; worker < WORKERS; worker++)
          assert.equal(
            await node.metric(`grapevine_retained_own_index{worker="${worker}"}`),
            Number(worker === 0),
          )
    })
    for (const node of [a, b, c]) assert(!node.stderr.includes('"role":"loading"'))
  }

  /** Returns the process of node `a` that has the first worker's store open. */
  async function firstWorkerPid(): Promise<number> {
    for (const pid of processTree(a.pid))
      for (const fd of await readdir(`/proc/${pid}/fd`))
        if ((await readlink(`/proc/${pid}/fd/${fd}`).catch(() => '')) === join(directory, 'a/store/LOCK'))
          return pid
    throw new Error('the first worker is not running')
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-shared-index-'))
    await writeFile(join(directory, 'password'), PASSWORD)
    etcd = await startPrivateEtcd()
    mosquitto = await Mosquitto.start([])
    cloud = { mqttPort: mosquitto.port }
    us = await start('us', { 'node.cluster': 'us' })
    ;[a, b, c] = await Promise.all([startMember('a'), startMember('b'), startMember('c')])
    await eventually(() => change(a, 'PUT', 'tenants/acme', { retainedMax: QUOTA }))
    for (const name of ['root', 'acme:device']) await addUser(a, name, { superuser: true })
    const link = {
      type: 'link',
      filters: ['linked/#'],
      username: 'root',
      passwordFile: 'password',
      acceptUser: 'root',
    }
    // With this many partitions, the links begin and end on every worker.
    await addConnector(a, 'us', { ...link, urls: [urlOf(us)], partitions: 9 })
    await addConnector(us, 'eu', { ...link, urls: [urlOf(a)], partitions: 9 })
    await addConnector(a, 'cloud', {
      type: 'mqtt',
      urls: [urlOf(cloud)],
      topics: [{ filter: 'bridged/#', direction: 'both' }],
    })
  })

  after(async () => {
    await Promise.all(processes.map(node => node.stop('SIGKILL')))
    await Promise.all([etcd.close(), mosquitto.close()])
    await rm(directory, { recursive: true, force: true, maxRetries: 10 })
  })

  it('keep three indexes, and exchange retained messages in both directions', async () => {
    await publishEverywhere('before')
    await assertThreeIndexes()
    await publishEverywhere('shared')
    await assertAllRetained()
  })

  it('enforce the tenant’s quota on readers', async () => {
    assert.equal(await publish(b, 'state/old', QUOTA + 20, 'first'), 20)
    await assertRetained('state', a, c)
    assert.equal(await publish(c, 'state/new', 10, 'excess'), 10)
    assert.equal(await publish(c, 'state/old', QUOTA, 'updated'), 0)
  })

  it('lose no value when a first worker is killed', async () => {
    const pid = await firstWorkerPid()
    await publish(a, 'linked/last', 30, 'acknowledged')
    const publishing = Promise.all([
      publish(a, 'state/old', QUOTA + 5, 'during'),
      publishEverywhere('during'),
    ])
    await polling({ timeoutMs: 120_000, intervalMs: 1 }).until(() => expected.get('state/old/5') === 'during')
    process.kill(pid, 'SIGKILL')
    assert.equal((await publishing)[0], 5)
    await assertAllRetained()
    await assertThreeIndexes()
  })

  it('load no further index after a restore of the cluster', async () => {
    const backup = join(directory, 'backup')
    await eventually(() => runToSuccess('backup', backup, '--all', '--admin', a.adminUrl))
    const pids = [a, b, c].flatMap(node => processTree(node.pid))
    await Promise.all([a, b, c].map(node => node.stop('SIGKILL')))
    await untilGone(pids)
    await etcd.close()
    etcd = await startPrivateEtcd()
    for (const id of ['a', 'b', 'c']) {
      const [dataDir, file] = [join(directory, id), join(directory, `${id}.yaml`)]
      const node = { id, dataDir, cluster: 'eu', workers: WORKERS }
      const coordination = { store: 'etcd', etcd: { endpoints: [etcd.url] } }
      await rm(dataDir, { recursive: true })
      await writeFile(
        file,
        JSON.stringify({
          node,
          coordination,
          mesh: { host: '127.0.0.1' },
          auth: { directory: true, tenants: true },
        }),
      )
      await runToSuccess('restore', backup, '--config', file)
    }
    ;[a, b, c] = await Promise.all([startMember('a'), startMember('b'), startMember('c')])
    await assertAllRetained()
    await assertThreeIndexes()
    for (const node of [a, b, c]) assert(!node.stderr.includes('retained.role-changed'))
  })
})
