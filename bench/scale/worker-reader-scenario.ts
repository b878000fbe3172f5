import { childrenOf } from '../load/cpu-meter.ts'
import { startSettledCluster, until, withoutDrain } from '../mesh/linked-nodes.ts'
import { createCertificate } from '../peers/certificate.ts'
import { pin } from '../pinned-process.ts'
import { withFlags, type Measurement, type RunContext } from '../scenarios/scenario.ts'
import { sharesIndex } from './clients.ts'
import { SoakLoad } from './soak-load.ts'
import { checkLosses, metricsBetween, takeSample, warmUp } from './soak-meter.ts'
import { describeTraffic, otherFiles, soakSpec, type SoakSpec } from './soak-spec.ts'

const SHARED_TOPICS = 1000
const SHARING_TIMEOUT_MS = 120_000
/** A rate is sustained if the messages arrive within this time. */
const P99_MS_MAX = 1000
const RATE_STEP = 1.25

/** With 0, `soakSpec` derives the value. */
const defaults = { workers: 12, sessions: 0, devices: 0, rate: 0 }

export const workerReaderScenario = withFlags(defaults, flags => {
  const share = soakSpec({ ...flags, workers: Math.max(1, flags.workers - 1), topics: SHARED_TOPICS })
  const spec = { ...share, updatesPerSecond: 0 }
  return {
    id: 'worker-reader',
    group: 'worker-roles',
    title: 'A worker with its share of ten million clients',
    description:
      `a replicated worker that reads a shared retained index has a core of its own, and ${describeTraffic(spec)}; ` +
      `then the rates rise until p99 exceeds ${P99_MS_MAX} ms`,
    metrics: [
      { key: 'highestPerSecond', title: 'highest rate', unit: '/s', better: 'higher' },
      { key: 'highestCores', title: 'its CPU', unit: 'cores' },
      { key: 'highestLoadCores', title: 'its peers, etcd, load', unit: 'cores' },
      { key: 'messagesPerSecond', title: 'needed rate', unit: '/s' },
      { key: 'brokerCores', title: 'its CPU', unit: 'cores', better: 'lower' },
      { key: 'mainThreadCores', title: 'its main thread', unit: 'cores', better: 'lower' },
      { key: 'p99Ms', title: 'its p99', unit: 'ms', better: 'lower' },
      { key: 'memoryMib', title: 'memory', unit: 'MiB' },
    ],
    against: 'etcd',
    contestant: 'the reader',
    needs: { tls: true },
    openFiles: spec.devices + otherFiles,
    measure: context => measure(context, spec),
  }
})

async function measure(context: RunContext, spec: SoakSpec): Promise<Measurement> {
  const { broker: etcd, cores, progress } = context
  const certificate = createCertificate(context.directory)
  const configuration = {
    // A backend receives the messages of thousands of devices.
    sessions: { ...withoutDrain.sessions, inflightMax: 1000 },
    retained: { sharedIndexMessagesMin: SHARED_TOPICS },
  }
  progress('starting three nodes')
  // The second worker of each node serves all its clients.
  const options = { certificate, workers: 2, dedicatedIndexWorker: true }
  const nodes = await startSettledCluster(context, 3, configuration, options)
  const [{ pid, port, tlsPort = 0, adminUrl }, ...peers] = nodes
  const load = new SoakLoad(context, spec, {
    tcp: { port },
    tls: { port: tlsPort, certFile: certificate.certFile, keyExchange: 'X25519' },
    peers: [{ port: peers[0].port }, { port: peers[1]!.port }],
  })
  await load.prepare()
  await until('the workers to share their retained index', () => sharesIndex(adminUrl), SHARING_TIMEOUT_MS)

  const reader = childrenOf(pid)[1]!
  const others = [etcd, ...nodes].flatMap(each => [each.pid, ...childrenOf(each.pid)])
  if (cores !== null) {
    for (const other of [process.pid, ...others]) pin(other, cores.load)
    pin(reader, cores.broker)
  }
  await warmUp(context, load)

  const runAt = async (share: number) => {
    const messagesPerSecond = share * spec.messagesPerSecond
    const sample = () => takeSample(load, reader, [etcd.pid, ...nodes.map(node => node.pid)])
    load.latency.reset()
    load.latency.measure(performance.now(), Infinity)
    const first = sample()
    await load.run(elapsedMs => elapsedMs < context.timing.measureMs, share)
    const { loadCores, ...metrics } = metricsBetween(first, sample())
    await load.untilDelivered()
    const step = { ...metrics, messagesPerSecond, loadCores: loadCores - metrics.brokerCores }
    const { p99Ms } = load.latency.summary()
    progress(
      `${messagesPerSecond.toFixed(0)} messages per second: ${step.brokerCores.toFixed(2)} cores (main thread ${step.mainThreadCores.toFixed(2)}), ` +
        `p99 ${p99Ms.toFixed(0)} ms; peers, etcd and load ${step.loadCores.toFixed(2)} cores`,
    )
    return { ...step, p99Ms }
  }
  const needed = await runAt(1)
  let highest = { messagesPerSecond: 0, brokerCores: 0, loadCores: 0 }
  for (let [step, share] = [needed, 1]; step.p99Ms <= P99_MS_MAX; step = await runAt((share *= RATE_STEP)))
    highest = step
  return {
    metrics: {
      ...needed,
      highestPerSecond: highest.messagesPerSecond,
      highestCores: highest.brokerCores,
      highestLoadCores: highest.loadCores,
    },
    fault: (await checkLosses(load)).fault,
  }
}
