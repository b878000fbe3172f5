/** Measures whole visits of returning clients, from the TCP handshake to the close. */
import { setTimeout as sleep } from 'node:timers/promises'
import { connectMany, forEachConcurrently } from '../../bench/load/connect-many.ts'
import { cpuSecondsOf } from '../../bench/load/cpu-meter.ts'
import { LoadConnection } from '../../bench/load/load-connection.ts'
import { disconnectPacket } from '../../bench/load/mqtt-packets.ts'
import type { StartedNode } from '../../bench/peers/grapevine.ts'
import type { ConstantName, Constants } from '../constants/constants.ts'
import { DEVICE_NODES, withDeviceCluster, type DeviceCluster } from './device-cluster.ts'
import { clusterCores, fit, withValue } from './fit.ts'
import { repeated, sized, type Lab } from './lab.ts'
import type { Reading } from './reading.ts'
import { clientsOf, subscribeMore } from './session-readings.ts'

const CLIENTS = 999
/**
 * Reconnects in progress in the whole cluster. In a storm of ten million clients, a worker has about ten: 210 per second, at an assumed 50 ms
 * each. The number matters, because concurrent reconnects share commits and claims.
 */
const CONCURRENT = 10 * DEVICE_NODES
const WARM_UP_ROUNDS = 2
const MEASURED_ROUNDS = 3
/** Time for delayed writes, and for the old owners to delete migrated sessions. */
const SETTLE_MS = 300
const IDLE_MS = 6000
/** A client that picks a node at random migrates with this probability. */
const MIGRATING_SHARE = 1 - 1 / DEVICE_NODES

/** `tcp` and `tls` clients return to their own node, and `roaming` clients to any node, over TCP. */
type Variant = 'tcp' | 'tls' | 'roaming'

interface Usage {
  readonly seconds: number
  readonly nodeCores: number
  readonly etcdCores: number
}

export interface ReconnectRun extends Readonly<Record<Variant | 'idle', Usage>> {
  /** Reconnects in each variant. */
  readonly count: number
}

export function reconnectRuns(lab: Lab): Promise<ReconnectRun[]> {
  return repeated(lab, round => {
    lab.progress(`reconnects, TLS handshakes and migrations, run ${round + 1} of ${lab.repetitions}`)
    return withDeviceCluster(lab, cluster => measure(cluster, sized(lab, CLIENTS)))
  })
}

async function measure(cluster: DeviceCluster, clients: number): Promise<ReconnectRun> {
  const { nodes, certFile } = cluster
  let roamed = 0
  // In each roaming round, equal groups of clients advance by 0, 1 and 2 nodes.
  const nodeOf = (index: number) =>
    nodes[(index + roamed * Math.floor(index / DEVICE_NODES)) % DEVICE_NODES] as StartedNode
  const optionsOf = (index: number) => clientsOf(nodeOf(index), { cleanSession: false })('returning')(index)
  const visit = async (variant: Variant, index: number): Promise<void> => {
    const tls = variant === 'tls' ? { port: nodeOf(index).tlsPort ?? 0, certFile } : {}
    const connection = await LoadConnection.open({ ...optionsOf(index), ...tls })
    await connection.close(disconnectPacket)
    if (!connection.isSessionPresent) throw new Error(`client ${index} did not resume its session`)
  }
  const reconnect = async (variant: Variant, rounds: number): Promise<void> => {
    for (let round = 0; round < rounds; round++) {
      if (variant === 'roaming') roamed++
      await forEachConcurrently(clients, index => visit(variant, index), CONCURRENT)
    }
    await sleep(SETTLE_MS)
  }
  const usageOf = async (variant: Variant): Promise<Usage> => {
    await reconnect(variant, WARM_UP_ROUNDS)
    return usageDuring(cluster, () => reconnect(variant, MEASURED_ROUNDS))
  }
  const idle = await usageDuring(cluster, () => sleep(IDLE_MS))
  const connections = await connectMany(clients, optionsOf)
  await subscribeMore(connections)
  await Promise.all(connections.map(connection => connection.close(disconnectPacket)))
  return {
    count: MEASURED_ROUNDS * clients,
    idle,
    tls: await usageOf('tls'),
    tcp: await usageOf('tcp'),
    roaming: await usageOf('roaming'),
  }
}

async function usageDuring({ nodes, etcdPid }: DeviceCluster, work: () => Promise<void>): Promise<Usage> {
  const nodeSeconds = (): number => nodes.reduce((sum, { pid }) => sum + cpuSecondsOf(pid), 0)
  const [startMs, nodesBefore, etcdBefore] = [performance.now(), nodeSeconds(), cpuSecondsOf(etcdPid)]
  await work()
  const seconds = (performance.now() - startMs) / 1000
  return {
    seconds,
    nodeCores: (nodeSeconds() - nodesBefore) / seconds,
    etcdCores: (cpuSecondsOf(etcdPid) - etcdBefore) / seconds,
  }
}

/** Returns the costs with which the model, given its wake-ups, gossip and idle load, matches the runs. */
export function readReconnects(constants: Constants, runs: readonly ReconnectRun[]): Reading[] {
  const reconnectUs = (run: ReconnectRun) => fitVariant(constants, 'node.cpuUsPerReconnect', run, 'tcp')
  const workload = `persistent sessions on ${DEVICE_NODES} nodes, ${CONCURRENT} reconnects at a time`
  const reading = (name: ConstantName, variant: Variant, detail: string): Reading => ({
    name,
    runs: runs.map(run =>
      fitVariant(withValue(constants, 'node.cpuUsPerReconnect', reconnectUs(run)), name, run, variant),
    ),
    how: `${workload}, ${detail}, CPU time in excess of the model without this cost`,
  })
  return [
    reading('node.cpuUsPerReconnect', 'tcp', 'over TCP'),
    reading('tls.cpuUsPerHandshake', 'tls', 'P-256 certificate, default key exchange of Node.js'),
    reading('node.cpuUsPerMove', 'roaming', 'to any node'),
    {
      name: 'etcd.cpuUsPerClaim',
      runs: runs.map(
        ({ roaming, idle, count }) =>
          (1e6 * (roaming.etcdCores - idle.etcdCores) * roaming.seconds) / (count * MIGRATING_SHARE),
      ),
      how: `${workload}, to any node, minus idle CPU time`,
    },
    {
      name: 'etcd.cpuUsPerMemberSecond',
      runs: runs.map(({ idle }) => (1e6 * idle.etcdCores) / DEVICE_NODES),
      how: `${DEVICE_NODES} idle nodes over ${IDLE_MS / 1000} s`,
    },
  ]
}

function fitVariant(constants: Constants, name: ConstantName, run: ReconnectRun, variant: Variant): number {
  const { seconds, nodeCores } = run[variant]
  const flags = {
    clients: Math.round((60 * run.count) / seconds),
    'reconnect-minutes': 1,
    'publishes-per-minute': 0,
    'tls-share': variant === 'tls' ? 1 : 0,
  }
  const profile = variant === 'roaming' ? 'hourly' : 'sticky'
  return fit(constants, name, candidate => clusterCores(candidate, flags, profile), nodeCores)
}
