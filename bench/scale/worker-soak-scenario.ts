import { startSettledCluster, withoutDrain } from '../mesh/linked-nodes.ts'
import { createCertificate } from '../peers/certificate.ts'
import { slope } from '../report/statistics.ts'
import { withFlags, type Measurement, type RunContext } from '../scenarios/scenario.ts'
import { SoakLoad } from './soak-load.ts'
import { checkLosses, metricsBetween, takeSample, warmUp, type Sample } from './soak-meter.ts'
import {
  clusterClients,
  describeTraffic,
  machines,
  otherFiles,
  soakSpec,
  statusBytes,
  type SoakSpec,
} from './soak-spec.ts'

const sampleIntervalMsMax = 10_000

/** With 0, `soakSpec` derives the value. */
const defaults = { workers: 8, sessions: 0, devices: 0, rate: 0, topics: 1_000_000 }

export const workerSoakScenario = withFlags(defaults, flags => {
  const spec = soakSpec(flags)
  return {
    id: 'worker-soak',
    title: `The whole load of one of ${machines} × ${flags.workers} workers`,
    description:
      `a replicated node with two peers has ${describeTraffic(spec)}; it stores ${spec.updatesPerSecond.toFixed(0)} updates per second of ` +
      `${spec.topics} retained topics (${statusBytes} B)`,
    metrics: [
      { key: 'brokerCores', title: 'CPU', unit: 'cores', better: 'lower' },
      { key: 'mainThreadCores', title: 'main thread', unit: 'cores', better: 'lower' },
      { key: 'loadCores', title: 'peers, etcd, load', unit: 'cores' },
      { key: 'deliveredPerSecond', title: 'delivered', unit: '/s' },
      { key: 'retainedPerSecond', title: 'retained', unit: '/s' },
      { key: 'reconnects', title: 'reconnects', unit: '' },
      { key: 'p99Ms', title: 'p99', unit: 'ms', better: 'lower' },
      { key: 'memoryMib', title: 'memory', unit: 'MiB' },
      { key: 'memoryMibPerMinute', title: 'growth per minute', unit: 'MiB' },
      { key: 'lost', title: 'lost', unit: '' },
    ],
    against: 'etcd',
    contestant: 'the worker',
    needs: { tls: true },
    openFiles: spec.devices + otherFiles,
    measure: context => soak(context, spec),
  }
})

async function soak(context: RunContext, spec: SoakSpec): Promise<Measurement> {
  const { broker: etcd } = context
  const certificate = createCertificate(context.directory)
  const messagesMax = 2 * Math.max(clusterClients, spec.topics)
  const configuration = {
    // A backend receives the messages of thousands of devices.
    sessions: { ...withoutDrain.sessions, inflightMax: 1000 },
    retained: { messagesMax, bytesMax: messagesMax * statusBytes },
  }
  context.progress('starting three nodes')
  // The second node gets the first one's retained messages at once, and the third gets them in batches.
  const [origin, backup, worker] = await startSettledCluster(context, 3, configuration, { certificate })
  const { pid, port, tlsPort = 0 } = worker!
  const load = new SoakLoad(context, spec, {
    tcp: { port },
    tls: { port: tlsPort, certFile: certificate.certFile, keyExchange: 'X25519' },
    peers: [{ port: origin.port }, { port: backup.port }],
  })
  await load.prepare()
  await warmUp(context, load)
  const otherPids = [etcd.pid, origin.pid, backup.pid]
  const measurement = await measureLoad(context, load, () => takeSample(load, pid, otherPids))
  const { lost, fault } = await checkLosses(load)
  return { ...measurement, metrics: { ...measurement.metrics, lost }, fault }
}

async function measureLoad(
  { timing: { measureMs }, progress }: RunContext,
  load: SoakLoad,
  sample: () => Sample,
): Promise<Measurement> {
  load.latency.measure(performance.now(), Infinity)
  const intervals = Math.max(4, Math.ceil(measureMs / sampleIntervalMsMax))
  const first = sample()
  const memoryCurve: [number, number][] = [[0, first.memoryMib]]
  let last = first
  await load.run(elapsedMs => {
    if (elapsedMs < (memoryCurve.length * measureMs) / intervals) return true
    const previous = last
    last = sample()
    memoryCurve.push([elapsedMs / 1000, last.memoryMib])
    progress(`${Math.round(elapsedMs / 1000)} of ${measureMs / 1000} s: ${describe(previous, last)}`)
    return memoryCurve.length <= intervals
  })
  // Heap and caches are still reaching their working size in the first half.
  const memoryMibPerMinute = 60 * slope(memoryCurve.slice(Math.floor(intervals / 2)))
  const { p99Ms } = load.latency.summary()
  return { metrics: { ...metricsBetween(first, last), p99Ms, memoryMibPerMinute }, memoryCurve }
}

function describe(first: Sample, last: Sample): string {
  const { memoryMib, brokerCores, mainThreadCores, loadCores, deliveredPerSecond } = metricsBetween(
    first,
    last,
  )
  return (
    `${memoryMib.toFixed(0)} MiB, ${brokerCores.toFixed(2)} cores (main thread ${mainThreadCores.toFixed(2)}), ` +
    `${deliveredPerSecond.toFixed(0)} deliveries/s; peers, etcd and load ${loadCores.toFixed(2)} cores`
  )
}
