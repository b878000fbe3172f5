/** Measures the memory of a connection with each TLS engine, and of a will. */
import { connectMany } from '../../bench/load/connect-many.ts'
import { disconnectPacket } from '../../bench/load/mqtt-packets.ts'
import { startSettledCluster, withoutDrain } from '../../bench/mesh/linked-nodes.ts'
import { createCertificate } from '../../bench/peers/certificate.ts'
import { loadAddon } from '../../src/listeners/native/addon.ts'
import { deviceTopic, WILL_PAYLOAD } from '../capacity/filter-names.ts'
import { repeated, sized, type Lab } from './lab.ts'
import type { Reading } from './reading.ts'
import { clientsOf, subscribeOnce } from './session-readings.ts'
import { settledRss } from './settled-rss.ts'
import { withEtcd } from './store-readings.ts'

/** These clients use up the memory that a process has left free after its start. */
const WARM_UP_CLIENTS = 4000
/** A heap grows in steps of several MB, so the smaller connections of the native engine need more clients. */
const CLIENTS = { native: 10_000, node: 4000 }

export async function readConnections(lab: Lab): Promise<Reading[]> {
  const measure = (engine: 'native' | 'node', hasWill = false) =>
    repeated(lab, round => {
      lab.progress(`memory of TLS connections, ${engine} engine, run ${round + 1} of ${lab.repetitions}`)
      return bytesPerClient(lab, engine, hasWill)
    })
  const how = (clients: number) =>
    `${sized(lab, clients)} clients after ${sized(lab, WARM_UP_CLIENTS)} others, growth of the process`
  const node: Reading = { name: 'tls.bytesPerClient', runs: await measure('node'), how: how(CLIENTS.node) }
  if (typeof loadAddon() === 'string') return [node]
  // Beside Node's TLS, a will would be lost in the noise.
  const [plain, withWill] = [await measure('native'), await measure('native', true)]
  return [
    node,
    { name: 'tls.bytesPerNativeClient', runs: plain, how: how(CLIENTS.native) },
    {
      name: 'node.bytesPerWill',
      runs: withWill.map((bytes, run) => bytes - (plain[run] ?? NaN)),
      how: `${how(CLIENTS.native)}, with minus without wills`,
    },
  ]
}

function bytesPerClient(lab: Lab, tlsEngine: 'native' | 'node', hasWill: boolean): Promise<number> {
  return withEtcd(lab, async (broker, scope) => {
    const certificate = createCertificate(scope.directory)
    const [, node] = await startSettledCluster({ ...scope, broker }, 2, withoutDrain, {
      certificate,
      tlsEngine,
    })
    const connect = (group: string, count: number) => {
      const optionsOf = (index: number) => ({
        ...clientsOf(node, { cleanSession: true })(group)(index),
        port: node.tlsPort ?? 0,
        certFile: certificate.certFile,
        keyExchange: 'X25519' as const,
        will: hasWill ? { topic: deviceTopic(index, 'state'), payload: WILL_PAYLOAD } : undefined,
      })
      return connectMany(sized(lab, count), optionsOf, subscribeOnce(group))
    }
    const early = await connect('warm-up', WARM_UP_CLIENTS)
    const [before = NaN] = await settledRss([node])
    const measured = await connect('tls', CLIENTS[tlsEngine])
    const [after = NaN] = await settledRss([node])
    await Promise.all([...early, ...measured].map(connection => connection.close(disconnectPacket)))
    return (after - before) / measured.length
  })
}
