import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { MqttClient } from 'mqtt'
import { resume } from '../data-tools/sample-data.ts'
import { until } from '../support/polling.ts'
import { connected, nodeLossCluster } from './node-loss-cluster.ts'

const DEVICES = Number(process.env['DEVICES'] ?? 10_000)
const SAMPLE = 200
const NODES = ['a', 'b', 'c']
const MIB = 1024 * 1024
const CONCURRENCY = 50
const PROBE_MS = 5000
const PROBE_INTERVAL_MS = 10

describe(`a 900 KB image for ${DEVICES} offline devices on three nodes`, function () {
  this.timeout(900_000)
  const { brokers, boot, loseNode, connect, dataDir } = nodeLossCluster()

  async function connectTo(node: string, clientId: string): Promise<MqttClient> {
    const client = connect(node, { clientId, clean: true })
    await connected(client)
    return client
  }

  it('is stored about once per node, keeps the replicas in sync, and survives the loss of a node', async () => {
    await Promise.all(NODES.map(node => boot(node, { leaseTtlMs: 15_000 })))
    await forEachIndex(DEVICES, async index => {
      const { client } = await resume(brokers.get(NODES[index % 3]!)!, `device-${index}`)
      await client.subscribe('firmware', { qos: 1 })
      await client.disconnect()
    })
    await (await connectTo('b', 'ingest')).subscribeAsync('up', { qos: 1 })
    const sensor = await connectTo('c', 'sensor')
    const backend = await connectTo('a', 'backend')
    for (const broker of brokers.values()) {
      await until(async () => (await broker.metric('grapevine_replica_in_sync')) === 1)
      broker.stderr = ''
    }
    console.log(`      other clients before: ${await probe(sensor)}`)
    const sizesBefore = new Map(NODES.map(node => [node, sizeOf(dataDir(node))]))
    const assertGrowth = (node: string): void => {
      const grownMib = (sizeOf(dataDir(node)) - sizesBefore.get(node)!) / MIB
      console.log(`      ${node} has grown by ${grownMib.toFixed(1)} MiB`)
      assert(grownMib < 100)
    }

    const image = randomBytes(900_000)
    const [latency] = await Promise.all([probe(sensor), backend.publishAsync('firmware', image, { qos: 1 })])
    console.log(`      other clients during the broadcast: ${latency}`)
    for (const [node, broker] of brokers) {
      assertGrowth(node)
      assert.doesNotMatch(broker.stderr, /"replica\.(lagging|resyncing)"/)
      assert.equal(await broker.metric('grapevine_replica_in_sync'), 1)
    }

    backend.end(true)
    await loseNode('a')
    const survivors = ['b', 'c']
    await until(() => survivors.some(node => brokers.get(node)!.stderr.includes('"failover.complete"')))
    // A multiple of three plus one, so that the sample has devices of every node.
    const stride = 3 * Math.floor((DEVICES / SAMPLE - 1) / 3) + 1
    await forEachIndex(SAMPLE, async index => {
      const device = connect(survivors[index % 2]!, { clientId: `device-${index * stride}`, clean: false })
      const payload = await new Promise<Buffer>(resolve =>
        device.once('message', (_, bytes) => resolve(bytes)),
      )
      assert(image.equals(payload))
      await device.endAsync()
    })
    for (const node of survivors) assertGrowth(node)
  })
})

async function forEachIndex(count: number, task: (index: number) => Promise<void>): Promise<void> {
  let next = 0
  const work = async (): Promise<void> => {
    while (next < count) await task(next++)
  }
  await Promise.all(Array.from({ length: CONCURRENCY }, work))
}

/** Publishes at a fixed rate, without waiting for acknowledgements, and describes their latency. */
async function probe(client: MqttClient): Promise<string> {
  const latencies: Promise<number>[] = []
  for (let i = 0; i < PROBE_MS / PROBE_INTERVAL_MS; i++) {
    const startMs = performance.now()
    latencies.push(client.publishAsync('up', 'reading', { qos: 1 }).then(() => performance.now() - startMs))
    await pause(PROBE_INTERVAL_MS)
  }
  const sorted = (await Promise.all(latencies)).sort((a, b) => a - b)
  const at = (share: number): string => `${sorted[Math.ceil(share * sorted.length) - 1]!.toFixed(0)} ms`
  return `p50 ${at(0.5)}, p99 ${at(0.99)}, max ${at(1)}`
}

function sizeOf(directory: string): number {
  const files = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  return files.reduce(
    (sum, file) => sum + (statSync(join(directory, file), { throwIfNoEntry: false })?.size ?? 0),
    0,
  )
}
