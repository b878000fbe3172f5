import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt, { type MqttClient } from 'mqtt'
import { preferredWorker } from '../../core/preferred-worker.ts'
import { BrokerProcess, strictBarrierFlags } from '../support/broker-process.ts'
import { polling } from '../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'

const { until, eventually } = polling({ timeoutMs: 120_000, intervalMs: 500 })

describe('real workers that share a retained index', function () {
  this.timeout(600_000)
  let directory: string
  let etcd: PrivateEtcd
  const nodes: BrokerProcess[] = []
  const expected = new Map<string, string>()
  let clientCount = 0

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-shared-index-'))
    etcd = await startPrivateEtcd()
  })
  after(async () => {
    await Promise.all(nodes.map(node => node.stop()))
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  })

  function start(id: string, workers: number): Promise<BrokerProcess> {
    const node = BrokerProcess.withFlags(join(directory, id), {
      'node.id': id,
      'node.workers': String(workers),
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': etcd.url,
      ...strictBarrierFlags,
      'retained.sharedIndexMessagesMin': '100',
      'sessions.replicationFactor': '1',
    })
    nodes.push(node)
    return node.untilReady()
  }

  /** Runs the task with a client of the node's second worker, if it has one. */
  async function withClient(
    node: BrokerProcess,
    task: (client: MqttClient) => Promise<unknown>,
  ): Promise<void> {
    do clientCount++
    while (preferredWorker(`c${clientCount}`, 2) !== 1)
    const options = { clientId: `c${clientCount}`, protocolVersion: 5, reconnectPeriod: 0 } as const
    const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${node.mqttPort}`, options)
    await task(client).finally(() => client.endAsync(true))
  }

  function publish(node: BrokerProcess, messages: [topic: string, payload: string][]): Promise<void> {
    for (const [topic, payload] of messages) {
      if (payload === '') expected.delete(topic)
      else expected.set(topic, payload)
    }
    return withClient(node, async client => {
      for (const message of messages) await client.publishAsync(...message, { qos: 1, retain: true })
    })
  }

  function assertRetained(node: BrokerProcess): Promise<void> {
    const received = new Map<string, string>()
    return withClient(node, async client => {
      client.on('message', (topic, payload) => received.set(topic, String(payload)))
      await client.subscribeAsync('t/#', { qos: 1 })
      await eventually(() => assert.deepEqual(received, expected))
    })
  }

  it('serve every message, also after a restart and with fewer workers', async () => {
    const [a, b] = await Promise.all([start('a', 2), start('b', 1), start('c', 1)])
    const ownIndex = 'grapevine_retained_own_index{worker="1"}'
    assert.equal(await a.metric(ownIndex), 1)
    await publish(
      a,
      Array.from({ length: 120 }, (_, n) => [`t/${n}`, 'x'.repeat(n < 10 ? 5000 : 1000)]),
    )
    await until(async () => (await a.metric('grapevine_retained_held_bytes{worker="1"}')) < 5000)
    await publish(b, [
      ['t/1', ''],
      ['t/2', 'from b'],
    ])
    await publish(a, [
      ['t/3', ''],
      ['t/4', 'from a'],
    ])
    await assertRetained(a)

    await a.stop()
    const restarted = await start('a', 2)
    assert.equal(await restarted.metric(ownIndex), 0)
    await assertRetained(restarted)
    await publish(restarted, [['t/5', 'y'.repeat(5000)]])

    await restarted.stop()
    const reduced = await start('a', 1)
    await until(() => reduced.stderr.includes('worker.retired'))
    await assertRetained(reduced)
  })
})
