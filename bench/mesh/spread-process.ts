/**
 * A process that runs complete nodes of a cluster. Its arguments are a data directory, the cluster size,
 * the first and last node index to run here, and etcd's URL. Without a URL, all nodes run here on one embedded
 * coordination store, as in `grapevine dev`. Requests are answered once the nodes know all their peers.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseConfig } from '../../src/config/parse-config.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import type { GrapevineNode } from '../../src/node/grapevine-node.ts'
import { openSharedCoordination } from '../../src/node/wiring/shared-coordination.ts'
import { tuneProcess } from '../../src/node/wiring/tune-process.ts'
import { helperLogger as logger, serve } from '../helper-process.ts'
import { ownCpuSeconds } from '../load/cpu-meter.ts'

tuneProcess()
const [directory = '', ...numbers] = process.argv.slice(2)
const [count = 0, first = 0, last = 0] = numbers.slice(0, 3).map(Number)
const etcd = numbers[3]

async function startNodes(): Promise<GrapevineNode[]> {
  const shared =
    etcd === undefined ? await openSharedCoordination(join(directory, 'coordination')) : undefined
  const coordination = etcd === undefined ? {} : { store: 'etcd' as const, etcd: { endpoints: [etcd] } }
  const nodes = await Promise.all(
    Array.from({ length: last - first + 1 }, (_, offset) => {
      const index = first + offset
      const config = parseConfig({
        coordination,
        node: { id: `node-${index}`, cluster: 'bench', dataDir: join(directory, `node-${index}`) },
        mqtt: { host: '127.0.0.1', port: 0 },
        mesh: { host: '127.0.0.1', port: 0 },
        admin: { host: '127.0.0.1', port: 0 },
        auth: { anonymous: true },
      })
      return createNode(config, { ...shared, logger })
    }),
  )
  while (!nodes.every(isLinked)) await sleep(50)
  return nodes
}

function isLinked(node: GrapevineNode): boolean {
  const { members } = node.clusterStatus()
  const others = members.filter(({ nodeId }) => nodeId !== node.nodeId)
  return (
    node.isReady &&
    others.length === count - 1 &&
    others.every(({ linkUp, interestKnown }) => linkUp && interestKnown)
  )
}

/** Histogram of the time a batch of subscription changes takes to reach all nodes, summed over the nodes since their start. */
export interface SpreadCounts {
  /** Upper bounds of the buckets, in ms. */
  bounds: number[]
  /** One entry per bound, plus one for the unbounded last bucket. */
  counts: number[]
  /** The longest propagation time. */
  maxMs: number
  cpuSeconds: number
}

/** Sums the histograms of subscription propagation time from the nodes' public metrics. */
function spreadCounts(nodes: readonly GrapevineNode[]): SpreadCounts {
  const sum: SpreadCounts = { bounds: [], counts: [], maxMs: 0, cpuSeconds: ownCpuSeconds() }
  for (const metric of nodes.flatMap(node => node.metrics())) {
    if (metric.name === 'gossip_spread_seconds' && metric.type === 'histogram') {
      sum.bounds = metric.bounds.map(seconds => seconds * 1000)
      for (const [index, found] of metric.read().counts.entries()) {
        sum.counts[index] = (sum.counts[index] ?? 0) + found
      }
    } else if (metric.name === 'gossip_spread_seconds_max' && metric.type === 'gauge') {
      sum.maxMs = Math.max(sum.maxMs, metric.read() * 1000)
    }
  }
  return sum
}

process.on('disconnect', () => process.exit(0)) // also while the nodes start
const nodes = await startNodes()
const api = {
  ports: () => nodes.map(({ mqttAddress }) => Number(mqttAddress.split(':').at(-1))),
  adminUrls: () => nodes.map(({ adminUrl }) => adminUrl),
  counts: () => spreadCounts(nodes),
}
export type SpreadApi = typeof api
serve(api)
