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

const CLIENTS = 4000

export async function readConnections(lab: Lab): Promise<Reading[]> {
  const hasAddon = typeof loadAddon() !== 'string'
  const measure = (engine: 'native' | 'node') =>
    repeated(lab, round => {
      lab.progress(`memory of TLS connections, ${engine} engine, run ${round + 1} of ${lab.repetitions}`)
      return bytesPerClient(lab, engine)
    })
  const how = `${sized(lab, CLIENTS)} clients after as many others, growth of the process`
  const node: Reading = {
    name: 'tls.bytesPerClient',
    runs: (await measure('node')).map(([plain = NaN]) => plain),
    how,
  }
  if (!hasAddon) return [node]
  const native = await measure('native')
  return [
    node,
    { name: 'tls.bytesPerNativeClient', runs: native.map(([plain = NaN]) => plain), how },
    {
      name: 'node.bytesPerWill',
      runs: native.map(([plain = NaN, withWill = NaN]) => withWill - plain),
      how: `${how}, with minus without wills`,
    },
  ]
}

/** Returns the bytes without a will and, for the native engine, with one. Beside Node's TLS, a will would be lost in the noise. */
function bytesPerClient(lab: Lab, tlsEngine: 'native' | 'node'): Promise<number[]> {
  const count = sized(lab, CLIENTS)
  return withEtcd(lab, async (broker, scope) => {
    const certificate = createCertificate(scope.directory)
    const cluster = await startSettledCluster({ ...scope, broker }, 2, withoutDrain, {
      certificate,
      tlsEngine,
    })
    const nodes = cluster.slice(0, tlsEngine === 'native' ? 2 : 1)
    const connect = (phase: string) =>
      Promise.all(
        nodes.map((node, at) => {
          const group = `${phase}-${at}`
          const optionsOf = (index: number) => ({
            ...clientsOf(node, { cleanSession: true })(group)(index),
            ...({ port: node.tlsPort ?? 0, certFile: certificate.certFile, keyExchange: 'X25519' } as const),
            will: at === 0 ? undefined : { topic: deviceTopic(index, 'state'), payload: WILL_PAYLOAD },
          })
          return connectMany(count, optionsOf, subscribeOnce(group))
        }),
      )
    const early = await connect('warm-up')
    const before = await settledRss(nodes)
    const measured = await connect('tls')
    const after = await settledRss(nodes)
    await Promise.all([...early, ...measured].flat().map(connection => connection.close(disconnectPacket)))
    return after.map((bytes, at) => (bytes - (before[at] ?? NaN)) / count)
  })
}
