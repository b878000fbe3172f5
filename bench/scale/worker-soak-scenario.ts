import { clientDescriptorsMax } from '../../src/listeners/open-files.ts'
import { anonymousKiB, cpuSecondsOf, mainThreadSecondsOf, ownCpuSeconds } from '../load/cpu-meter.ts'
import { startSettledCluster, withoutDrain } from '../mesh/linked-nodes.ts'
import { createCertificate } from '../peers/certificate.ts'
import { slope } from '../report/statistics.ts'
import { withFlags, type Measurement, type RunContext, type ScenarioFlags } from '../scenarios/scenario.ts'
import { ackDelayMs } from './soak-client.ts'
import { messageBytes, SoakLoad, statusBytes, type SoakSpec } from './soak-load.ts'

const machines = 20
const clusterClients = 10_000_000
/** Descriptors for the node's files and links. */
const otherFiles = 500
const warmupStepMsMax = 15_000
const sampleIntervalMsMax = 10_000

/** With 0, `specOf` derives the value. */
const defaults = { workers: 8, sessions: 0, devices: 0, rate: 0, topics: 1_000_000 }

/** Each client sends a message, receives one and pings once per minute. It reconnects and updates its status once per hour. */
function specOf({ workers, topics, ...given }: Pick<ScenarioFlags, keyof typeof defaults>): SoakSpec {
  const members = machines * workers
  const sessions = given.sessions || Math.ceil(clusterClients / members)
  const messagesPerSecond = given.rate || sessions / 60
  const reconnectsPerSecond = messagesPerSecond / 60
  const devicesMax = given.devices || Math.max(1, Math.floor(clientDescriptorsMax()) - otherFiles)
  return {
    sessions,
    devices: Math.min(sessions, devicesMax),
    topics,
    messagesPerSecond,
    reconnectsPerSecond,
    updatesPerSecond: reconnectsPerSecond * (members - 1),
  }
}

export const workerSoakScenario = withFlags(defaults, flags => {
  const spec = specOf(flags)
  return {
    id: 'worker-soak',
    title: `The whole load of one of ${machines} × ${flags.workers} workers`,
    description:
      `a replicated node with two peers has ${spec.sessions} sessions, ${spec.devices} of them connected over TLS; per second, ` +
      `${spec.messagesPerSecond.toFixed(0)} QoS 1 messages of ${messageBytes} B in each direction (acknowledged after ${ackDelayMs} ms), ` +
      `as many pings, ${spec.reconnectsPerSecond.toFixed(1)} reconnects, and ${spec.updatesPerSecond.toFixed(0)} updates of ` +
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
  const { messages, sessions, statuses } = await load.countLosses()
  const lost = messages + sessions + statuses
  return {
    ...measurement,
    metrics: { ...measurement.metrics, lost },
    fault:
      lost === 0
        ? undefined
        : `lost ${messages} messages, ${sessions} sessions and ${statuses} retained values`,
  }
}

/** Raises the load in steps, because code that is not yet optimized cannot sustain it. */
async function warmUp({ timing, progress }: RunContext, load: SoakLoad): Promise<void> {
  for (const share of [0.25, 0.5, 0.75, 1]) {
    progress(`warming up at ${100 * share} % of the load`)
    await load.run(elapsedMs => elapsedMs < Math.min(warmupStepMsMax, timing.measureMs / 4), share)
  }
}

type Sample = ReturnType<typeof takeSample>

function takeSample({ counts }: SoakLoad, pid: number, otherPids: readonly number[]) {
  return {
    ...counts,
    seconds: performance.now() / 1000,
    cpu: cpuSecondsOf(pid),
    mainThreadCpu: mainThreadSecondsOf(pid),
    otherCpu: otherPids.reduce((sum, other) => sum + cpuSecondsOf(other), ownCpuSeconds()),
    memoryMib: anonymousKiB(pid) / 1024,
  }
}

function metricsBetween(first: Sample, last: Sample) {
  const rateOf = (key: keyof Sample) => (last[key] - first[key]) / (last.seconds - first.seconds)
  return {
    brokerCores: rateOf('cpu'),
    mainThreadCores: rateOf('mainThreadCpu'),
    loadCores: rateOf('otherCpu'),
    deliveredPerSecond: rateOf('delivered'),
    retainedPerSecond: rateOf('statuses'),
    reconnects: last.reconnects - first.reconnects,
    memoryMib: last.memoryMib,
  }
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
