import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import mqtt, { type MqttClient } from 'mqtt'
import { readMetric } from '../../bench/scale/clients.ts'
import { preferredWorker } from '../../core/preferred-worker.ts'
import { runCli } from '../cli/run-cli.ts'
import { BrokerProcess, strictBarrierFlags } from '../support/broker-process.ts'
import { polling } from '../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { releasedSoftware } from './released-software.ts'
import { lastRelease } from './released.ts'

const { eventually } = polling({ timeoutMs: 120_000, intervalMs: 100 })
const WORKERS = 3
/** Each waits for its SUBACK, so it takes several to keep a worker's batches coming. */
const SUBSCRIBERS_PER_WORKER = 10

describe('relays between a node of the latest release and an upgraded one', function () {
  this.timeout(600_000)
  let directory: string
  let etcd: PrivateEtcd
  const nodes: BrokerProcess[] = []
  /** By worker. */
  const clients: MqttClient[][] = []
  const received = new Map<string, number>()
  let clientCount = 0
  let topicCount = 0

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-mixed-relays-'))
    etcd = await startPrivateEtcd()
  })
  after(async () => {
    await Promise.all(clients.flat().map(client => client.endAsync(true)))
    await Promise.all(nodes.map(node => node.stop('SIGKILL')))
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  })

  async function start(id: string, software: string): Promise<void> {
    const flags = {
      ...strictBarrierFlags,
      'node.id': id,
      'node.workers': String(WORKERS),
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': etcd.url,
    }
    const preload = pathToFileURL(join(software, 'sim/calibrate/convergence/small-cluster-relays.ts'))
    const node = BrokerProcess.withFlags(join(directory, id), flags, {
      program: join(software, 'bin/grapevine.js'),
      env: { NODE_OPTIONS: `--import ${preload.href}` },
    })
    nodes.push(node)
    await node.untilReady()
  }

  async function connect({ mqttPort }: BrokerProcess, worker: number): Promise<MqttClient> {
    do clientCount++
    while (preferredWorker(`c${clientCount}`, WORKERS) !== worker)
    const options = { clientId: `c${clientCount}`, protocolVersion: 5 } as const
    const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${mqttPort}`, options)
    return client.on('message', topic => received.set(topic, (received.get(topic) ?? 0) + 1))
  }

  const metric = (name: string): Promise<number[]> =>
    Promise.all(nodes.map(({ adminUrl }) => readMetric(adminUrl, `grapevine_gossip_${name}_total`)))

  async function subscribe(client: MqttClient): Promise<string> {
    const topic = `t/${topicCount++}`
    await client.subscribeAsync(topic, { qos: 1 })
    return topic
  }

  /** Publishes on every worker right after a SUBACK, once for a subscriber on each worker. */
  async function assertRoutedAtSuback(): Promise<void> {
    for (const [subscriber] of clients) {
      const topic = await subscribe(subscriber!)
      await Promise.all(clients.map(([publisher]) => publisher!.publishAsync(topic, '', { qos: 1 })))
      await eventually(() => assert.equal(received.get(topic), clients.length, topic))
    }
  }

  /** Waits until each node has had relayed deltas acknowledged without a direct repeat. */
  async function untilRelayed(): Promise<void> {
    const answered = async (): Promise<number[]> => {
      const [relayed, retried] = [await metric('deltas_relayed'), await metric('relay_retries')]
      return relayed.map((count, index) => count - retried[index]!)
    }
    const before = await answered()
    await eventually(async () => {
      const added = (await answered()).map((count, index) => count - before[index]!)
      assert(Math.min(...added) >= 1000, String(added))
    })
  }

  it('routes every subscription by its SUBACK, in both modes and after switching back', async () => {
    await start('old', await releasedSoftware((await lastRelease()).commit))
    await start('new', join(import.meta.dirname, '../..'))
    for (const node of nodes)
      for (let worker = 0; worker < WORKERS; worker++)
        clients.push(
          await Promise.all(Array.from({ length: SUBSCRIBERS_PER_WORKER }, () => connect(node, worker))),
        )

    let isDone = false
    const churn = async (client: MqttClient): Promise<void> => {
      while (!isDone) await subscribe(client)
    }
    const switchModes = async (): Promise<void> => {
      await untilRelayed()
      await assertRoutedAtSuback()
      for (const mode of ['etcd', 'gossip']) {
        const { code, stderr } = await runCli(['mode', 'set', mode, '--admin', nodes[1]!.adminUrl])
        assert.equal(code, 0, stderr)
        if (mode === 'gossip') await untilRelayed()
        await assertRoutedAtSuback()
      }
    }
    await Promise.all([...clients.flat().map(churn), switchModes().finally(() => (isDone = true))])
    assert.deepEqual(await metric('rejected'), [0, 0])
  })
})
