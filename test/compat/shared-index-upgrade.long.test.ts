import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import mqtt, { type MqttClient } from 'mqtt'
import { preferredWorker } from '../../core/preferred-worker.ts'
import { grapevine } from '../cli/run-cli.ts'
import { BrokerProcess, strictBarrierFlags } from '../support/broker-process.ts'
import { polling } from '../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { releasedSoftware } from './released-software.ts'
import { lastRelease } from './released.ts'

const { eventually } = polling({ timeoutMs: 120_000, intervalMs: 500 })
const ZONES = { a: 'east', b: 'east', c: 'west' }
type NodeId = keyof typeof ZONES
const LARGE_BYTES = 20_000
const WRITE_INTERVAL_MS = 100

describe('a rolling upgrade from the latest release with a shared retained index', function () {
  this.timeout(900_000)
  let directory: string
  let etcd: PrivateEtcd
  const nodes = new Map<NodeId, BrokerProcess>()
  const expected = new Map<string, string>()
  let clientCount = 0
  let writeCount = 0

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-sharing-upgrade-'))
    etcd = await startPrivateEtcd()
  })
  after(async () => {
    await Promise.all([...nodes.values()].map(node => node.stop('SIGKILL')))
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  })

  const node = (id: NodeId): BrokerProcess => nodes.get(id) ?? assert.fail(`${id} is not running`)

  async function start(id: NodeId, program: string, threshold = '1'): Promise<void> {
    const flags = {
      ...strictBarrierFlags,
      'node.id': id,
      'node.zone': ZONES[id],
      'node.workers': '2',
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': etcd.url,
      'retained.sharedIndexMessagesMin': threshold,
    }
    nodes.set(id, BrokerProcess.withFlags(join(directory, id), flags, { program }))
    await node(id).untilReady()
  }

  async function stop(id: NodeId, signal: NodeJS.Signals): Promise<void> {
    await node(id).stop(signal)
    nodes.delete(id)
  }

  async function withClient(
    id: NodeId,
    worker: number,
    task: (client: MqttClient) => Promise<unknown>,
  ): Promise<void> {
    do clientCount++
    while (preferredWorker(`c${clientCount}`, 2) !== worker)
    const options = { clientId: `c${clientCount}`, protocolVersion: 5 } as const
    const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${node(id).mqttPort}`, options)
    await task(client).finally(() => client.endAsync(true))
  }

  /** Each topic gets only two writes, so that a loss at any time stays visible. The second is small, large or a deletion. */
  async function writeNext(client: MqttClient): Promise<void> {
    const count = writeCount++
    const topic = `t/${Math.floor(count / 2)}`
    const payload = count % 10 === 1 ? '' : String(count).padEnd(count % 10 === 3 ? LARGE_BYTES : 0)
    await client.publishAsync(topic, payload, { qos: 1, retain: true })
    if (payload === '') expected.delete(topic)
    else expected.set(topic, summaryOf(payload))
  }

  function underWrites(origin: NodeId, step: () => Promise<void>): Promise<void> {
    return withClient(origin, 1, client => {
      let isDone = false
      const write = async (): Promise<void> => {
        while (!isDone) await Promise.all([writeNext(client), delay(WRITE_INTERVAL_MS)])
      }
      return Promise.all([write(), step().finally(() => (isDone = true))])
    })
  }

  async function assertAllWorkersServe(): Promise<void> {
    for (const id of nodes.keys())
      for (const worker of [0, 1])
        await withClient(id, worker, async client => {
          const received = new Map<string, string>()
          client.on('message', (topic, payload) => {
            if (payload.length === 0) received.delete(topic)
            else received.set(topic, summaryOf(String(payload)))
          })
          await client.subscribeAsync('t/#', { qos: 1 })
          await eventually(() =>
            assert.deepEqual({ id, worker, values: received }, { id, worker, values: expected }),
          )
        })
  }

  function untilSecondWorker(id: NodeId, hasIndex: boolean): Promise<void> {
    return eventually(async () => {
      assert.equal(await node(id).metric('grapevine_retained_own_index{worker="1"}'), Number(hasIndex), id)
    })
  }

  it('loses no value, keeps large payloads in both zones, and can then turn sharing off', async () => {
    const released = join(await releasedSoftware((await lastRelease()).commit), 'bin/grapevine.js')
    await Promise.all([start('a', released), start('b', released), start('c', released)])
    await withClient('a', 1, async client => {
      while (writeCount < 200) await writeNext(client)
    })
    for (const id of nodes.keys()) await untilSecondWorker(id, false)

    for (const [id, signal, origin] of [
      ['a', 'SIGTERM', 'b'],
      ['b', 'SIGKILL', 'a'],
      ['c', 'SIGTERM', 'b'],
    ] as const) {
      await underWrites(origin, async () => {
        await stop(id, signal)
        await start(id, grapevine)
      })
      for (const other of nodes.keys()) await untilSecondWorker(other, false)
      await assertAllWorkersServe()
    }

    // As the only machine of its zone, c must hold every large payload.
    const largeCount = [...expected.values()].filter(value => value.endsWith(` ${LARGE_BYTES}`)).length
    await eventually(async () => {
      assert(
        (await node('c').metric('grapevine_retained_held_bytes{worker="0"}')) >= largeCount * LARGE_BYTES,
      )
    })

    await stop('a', 'SIGTERM')
    await start('a', grapevine, 'off')
    await untilSecondWorker('a', true)
    await assertAllWorkersServe()
  })
})

/** Keeps the difference between two sets of messages readable. */
function summaryOf(payload: string): string {
  return `${payload.trimEnd()} ${payload.length}`
}
