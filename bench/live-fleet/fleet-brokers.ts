/** The brokers under a live fleet: a Grapevine cluster, or independent Mosquittos. */
import { childrenOf, rssKiB, totalCpuSecondsOf } from '../load/cpu-meter.ts'
import type { SocketOptions } from '../load/load-socket.ts'
import { startMember, startSettledCluster, untilInSync } from '../mesh/linked-nodes.ts'
import type { RunningBroker } from '../peers/broker-peer.ts'
import type { Certificate } from '../peers/certificate.ts'
import { etcd } from '../peers/etcd.ts'
import { mosquitto } from '../peers/mosquitto.ts'
import { sum } from '../report/statistics.ts'
import { ensure, sharesIndex } from '../scale/clients.ts'
import { placeOn, type Scope } from '../scope.ts'

const RESTART_TIMEOUT_MS = 180_000
const CPU_SAMPLE_INTERVAL_MS = 500

export interface FleetBrokers {
  /** The latest process of each node. */
  readonly nodes: readonly RunningBroker[]
  /** Clients use TLS if this is set. */
  readonly certificate: Certificate | undefined
  /** Absent for other brokers than Grapevine. */
  readonly cluster?: {
    /** Replicas that have been promoted. Each worker has its own. */
    failovers(): number
    /** Starts a stopped node on new ports, and waits until all replicas are in sync. */
    restart(index: number): Promise<void>
    /** Kills the first worker of a node whose other workers read its retained index. */
    killIndexWorker(index: number): Promise<void>
  }
}

interface BrokersSpec {
  nodes: number
  workers: number
  dedicatedIndexWorker?: boolean
  certificate: Certificate | undefined
}

export async function startGrapevines(
  scope: Scope,
  { nodes: count, ...spec }: BrokersSpec,
  configuration: object,
): Promise<FleetBrokers> {
  const broker = scope.own(await etcd.start({ ...placeOn(scope, 'unpinned'), tuneFor: 'latency' }))
  let log = ''
  const options = {
    ...spec,
    startTimeoutMs: RESTART_TIMEOUT_MS,
    onOutput: (text: string) => (log += text),
  }
  const nodes = [...(await startSettledCluster({ ...scope, broker }, count, configuration, options))]
  return {
    nodes,
    certificate: spec.certificate,
    cluster: {
      failovers: () => countFailovers(log),
      async restart(index) {
        nodes[index] = await startMember({ ...scope, broker }, index, configuration, options)
        for (const { adminUrl } of nodes) await untilInSync(adminUrl, RESTART_TIMEOUT_MS)
      },
      async killIndexWorker(index) {
        const { pid, adminUrl } = nodes[index]!
        ensure(await sharesIndex(adminUrl), 'the workers do not share a retained index')
        process.kill(childrenOf(pid)[0]!, 'SIGKILL')
      },
    },
  }
}

export async function startMosquittos(
  scope: Scope,
  { nodes: count, certificate }: BrokersSpec,
): Promise<FleetBrokers> {
  const options = { ...placeOn(scope, 'unpinned'), tuneFor: 'latency', certificate } as const
  const nodes: RunningBroker[] = []
  while (nodes.length < count) nodes.push(scope.own(await mosquitto.start(options)))
  return { nodes, certificate }
}

export function countFailovers(log: string): number {
  return log.match(/\bfailover\.started\b/g)?.length ?? 0
}

/** The addresses of all nodes but the one with the index `except`. */
export function addressesOf({ nodes, certificate }: FleetBrokers, except?: number): SocketOptions[] {
  return nodes
    .filter((_, index) => index !== except)
    .map(({ port, tlsPort = 0 }) =>
      certificate === undefined
        ? { port }
        : { port: tlsPort, certFile: certificate.certFile, keyExchange: 'X25519' },
    )
}

/** Returns a function that reads the CPU seconds of all nodes. A process that has exited counts with its last sample. */
export function meterCpu(scope: Scope, { nodes }: FleetBrokers): () => number {
  const secondsByPid = new Map<number, number>()
  const read = (): number => {
    for (const { pid } of nodes.filter(isRunning))
      secondsByPid.set(pid, Math.max(secondsByPid.get(pid) ?? 0, totalCpuSecondsOf(pid) || 0))
    return sum([...secondsByPid.values()])
  }
  const timer = setInterval(read, CPU_SAMPLE_INTERVAL_MS)
  scope.own({ stop: () => clearInterval(timer) })
  return read
}

export function memoryMibOf({ nodes }: FleetBrokers): number {
  const pids = nodes.filter(isRunning).flatMap(({ pid }) => [pid, ...childrenOf(pid)])
  return sum(pids.map(rssKiB)) / 1024
}

export function isRunning({ pid }: RunningBroker): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}
