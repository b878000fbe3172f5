import { setTimeout as sleep } from 'node:timers/promises'
import { forEachConcurrently } from '../load/connect-many.ts'
import { cpuSecondsDuring } from '../load/cpu-meter.ts'
import { deviceAddress, type SocketOptions } from '../load/load-socket.ts'
import { startMember, startSettledCluster, withoutDrain } from '../mesh/linked-nodes.ts'
import { createCertificate } from '../peers/certificate.ts'
import { type Scenario, withFlags } from '../scenarios/scenario.ts'
import { ensure, readMetric, visit } from './clients.ts'

const workers = 4
const concurrent = 32
/** The first warm-up round creates the sessions. */
const warmupRounds = 3
const measuredRounds = 3

/** Clients use TLS if `keyExchange` is given, and never resume a TLS session. */
function reconnectScenario(
  id: string,
  nodeCount: number,
  keyExchange?: SocketOptions['keyExchange'],
): Scenario {
  const destination = nodeCount === 1 ? `their node of ${workers} workers` : `another of ${nodeCount} nodes`
  const transport = keyExchange === undefined ? 'TCP' : `TLS with ${keyExchange}`
  return withFlags({ sessions: 1000 }, ({ sessions }) => ({
    id: `reconnect-${id}`,
    title: `Clients return to ${destination}, ${transport}`,
    group: 'reconnect',
    description: `${sessions} persistent MQTT 5 clients with ten subscriptions return to ${destination} over ${transport}`,
    metrics: [
      { key: 'cpuMs', title: 'CPU per reconnect', unit: 'ms', better: 'lower' },
      { key: 'etcdWritesPer1000', title: 'etcd writes per 1000', unit: '', better: 'lower' },
    ],
    against: 'etcd',
    contestant: 'nodes and etcd',
    ...(keyExchange && { needs: { tls: true } }),
    async measure(context) {
      const { broker: etcd, directory, progress } = context
      const certificate = keyExchange && createCertificate(directory)
      const nodes =
        nodeCount === 1
          ? [await startMember(context, 0, withoutDrain, { workers, certificate })]
          : await startSettledCluster(context, nodeCount)
      const targets = nodes.map(({ port, tlsPort = 0 }) =>
        certificate ? { port: tlsPort, certFile: certificate.certFile, keyExchange } : { port },
      )
      const runRounds = async (first: number, count: number) => {
        for (let round = first; round < first + count; round++) {
          progress(`round ${round + 1} of ${warmupRounds + measuredRounds}`)
          const reconnect = (device: number) =>
            visit({ ...targets[(device + round) % nodeCount]!, localAddress: deviceAddress(device) }, device)
          const resumed = await forEachConcurrently(sessions, reconnect, concurrent)
          ensure(round === 0 || resumed.every(Boolean), 'a session was not resumed')
          await sleep(1000)
        }
      }
      const etcdWrites = () => readMetric(`http://127.0.0.1:${etcd.port}`, 'etcd_mvcc_put_total')
      await runRounds(0, warmupRounds)
      const writesBefore = await etcdWrites()
      const seconds = await cpuSecondsDuring([etcd, ...nodes], () => runRounds(warmupRounds, measuredRounds))
      const writes = (await etcdWrites()) - writesBefore
      const reconnects = measuredRounds * sessions
      return {
        metrics: { cpuMs: (1000 * seconds) / reconnects, etcdWritesPer1000: (1000 * writes) / reconnects },
      }
    },
  }))
}

export const reconnectScenarios: readonly Scenario[] = [
  reconnectScenario('tcp', 1),
  reconnectScenario('tls', 1, 'X25519'),
  reconnectScenario('tls-p384', 1, 'P-384'),
  reconnectScenario('roaming', 3),
]
