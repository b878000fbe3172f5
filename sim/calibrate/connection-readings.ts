/** Measures the memory of a TLS connection, and the handover of a connection to a worker. */
import { connectMany } from '../../bench/load/connect-many.ts'
import { nanosecondsOf } from '../../bench/load/cpu-meter.ts'
import { disconnectPacket } from '../../bench/load/mqtt-packets.ts'
import { type StartedNode, startWithWorkers } from '../../bench/peers/grapevine.ts'
import { scoped } from '../../bench/scope.ts'
import { withDeviceCluster, type DeviceCluster } from './device-cluster.ts'
import { repeated, sized, type Lab } from './lab.ts'
import type { Reading } from './reading.ts'
import { clientsOf, subscribeOnce } from './session-readings.ts'
import { settledRss } from './settled-rss.ts'

const CLIENTS = 3000

export async function readConnections(lab: Lab): Promise<Reading[]> {
  const count = sized(lab, CLIENTS)
  const runs = await repeated(lab, async round => {
    lab.progress(`TLS connections and their handover to workers, run ${round + 1} of ${lab.repetitions}`)
    return {
      bytes: await withDeviceCluster(lab, cluster => bytesPerTlsClient(cluster, count)),
      handoverUs: await scoped(lab, async scope => handoverCost(await startWithWorkers(scope, 2), count)),
    }
  })
  const how = `${count} clients after as many others`
  return [
    { name: 'tls.bytesPerClient', runs: runs.map(run => run.bytes), how: `${how}, growth of the process` },
    {
      name: 'workers.cpuUsPerHandover',
      runs: runs.map(run => run.handoverUs),
      how: `${how}, in the primary of two workers`,
    },
  ]
}

async function bytesPerTlsClient({ nodes, certFile }: DeviceCluster, count: number): Promise<number> {
  const node = nodes[0] as StartedNode
  const tls = { port: node.tlsPort ?? 0, certFile }
  const connect = (group: string) => {
    const optionsOf = clientsOf(node, { cleanSession: true })(group)
    return connectMany(count, index => ({ ...optionsOf(index), ...tls }), subscribeOnce(group))
  }
  const early = await connect('warm-up')
  const [before = NaN] = await settledRss([node])
  const measured = await connect('tls')
  const [after = NaN] = await settledRss([node])
  await Promise.all([...early, ...measured].map(connection => connection.close(disconnectPacket)))
  return (after - before) / count
}

async function handoverCost(node: StartedNode, count: number): Promise<number> {
  const visit = async (): Promise<number> => {
    const before = nanosecondsOf(node.pid)
    const connections = await connectMany(count, clientsOf(node, { cleanSession: false })('handed'))
    await Promise.all(connections.map(connection => connection.close(disconnectPacket)))
    return (nanosecondsOf(node.pid) - before) / 1000 / count
  }
  // The first visit also claims the sessions, in the primary's coordination store.
  await visit()
  return visit()
}
