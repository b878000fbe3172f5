import { startSettledCluster, withoutDrain } from '../mesh/linked-nodes.ts'
import type { RunningBroker } from '../peers/broker-peer.ts'
import { createCertificate } from '../peers/certificate.ts'
import { etcd } from '../peers/etcd.ts'
import { grapevine } from '../peers/grapevine.ts'
import { mosquitto } from '../peers/mosquitto.ts'
import { type RunContext, type Scenario, type ScenarioFlags, withFlags } from '../scenarios/scenario.ts'
import { placeOn } from '../scope.ts'
import { type LiveFleetWorkload, measureLiveFleet } from './measure-live-fleet.ts'

type Variant = Partial<Omit<LiveFleetWorkload, 'devices' | 'rate'>> & { isTls?: true }

type Size = Pick<ScenarioFlags, 'nodes' | 'workers' | 'devices' | 'rate'>

function liveFleetScenario(id: string, title: string, variant: Variant): Scenario {
  return withFlags({ nodes: 3, workers: 1, devices: 36_000 }, size =>
    sizedScenario(id, title, variant, { ...size, rate: Infinity }),
  )
}

function sizedScenario(
  id: string,
  title: string,
  { event = 'storm', cleanSession = false, isTls }: Variant,
  { nodes, workers, devices, rate }: Size,
): Scenario {
  return {
    id,
    title,
    group: 'live-fleets',
    description:
      `${devices} MQTT 3.1.1 devices with ${cleanSession ? 'clean' : 'persistent'} sessions and retained wills on ${nodes} nodes${workers > 1 ? ` with ${workers} workers each` : ''}, ` +
      `over ${isTls ? 'TLS' : 'TCP'}; ${event === 'kill' ? 'one node is killed' : describeStorm(rate)}; ` +
      'Grapevine is a cluster with default settings, the Mosquittos are independent; nothing is pinned',
    metrics: [
      { key: 'seconds', title: 'all back', unit: 's', better: 'lower' },
      { key: 'firstPercentSeconds', title: '1 % back', unit: 's', better: 'lower' },
      { key: 'disconnectedAgain', title: 'disconnected again', unit: '', better: 'lower' },
      { key: 'cpuMs', title: 'CPU per device', unit: 'ms', better: 'lower' },
      { key: 'attempts', title: 'attempts', unit: '', better: 'lower' },
      { key: 'p99Ms', title: 'established p99', unit: 'ms', better: 'lower' },
      { key: 'storedOnline', title: 'stored online', unit: '' },
      { key: 'rampSeconds', title: 'ramp-up', unit: 's', better: 'lower' },
      { key: 'steadyCores', title: 'steady CPU', unit: 'cores', better: 'lower' },
      { key: 'memoryMib', title: 'memory', unit: 'MiB', better: 'lower' },
    ],
    against: 'brokers',
    startsBrokers: [grapevine.name, mosquitto.name],
    beside: etcd,
    needs: { qos: 1, retained: true, ...(isTls && { tls: true }) },
    openFiles: Math.ceil(devices / (event === 'kill' ? nodes - 1 : nodes)) + 1000,
    measure: context =>
      measure(context, { nodes, workers }, isTls === true, { devices, rate, event, cleanSession }),
  }
}

function describeStorm(rate: number): string {
  return rate === Infinity ? 'all connections drop at once' : `${rate} connections drop per second`
}

async function measure(
  context: RunContext,
  { nodes, workers }: Pick<ScenarioFlags, 'nodes' | 'workers'>,
  isTls: boolean,
  workload: LiveFleetWorkload,
) {
  const certificate = isTls ? createCertificate(context.directory) : undefined
  const options = { ...placeOn(context, 'unpinned'), tuneFor: 'latency', certificate } as const
  const isCluster = context.brokerName === grapevine.name
  const brokers: RunningBroker[] = []
  context.progress(`starting ${nodes} nodes`)
  if (isCluster) {
    const broker = context.own(await etcd.start(options))
    brokers.push(
      ...(await startSettledCluster({ ...context, broker }, nodes, withoutDrain, { certificate, workers })),
    )
  } else {
    while (brokers.length < nodes) brokers.push(context.own(await mosquitto.start(options)))
  }
  return measureLiveFleet(context, workload, { brokers, isCluster, certFile: certificate?.certFile })
}

/** Fleets of devices that time out and retry. */
export const liveFleetScenarios: readonly Scenario[] = [
  liveFleetScenario('live-fleet', 'A fleet reconnects at once', {}),
  liveFleetScenario('live-fleet-clean', 'A fleet reconnects at once, clean sessions', { cleanSession: true }),
  liveFleetScenario('live-fleet-tls', 'A fleet reconnects at once, TLS', { isTls: true }),
  liveFleetScenario('live-fleet-kill', 'A fleet loses a node', { event: 'kill' }),
  withFlags({ nodes: 3, workers: 1, devices: 18_000, rate: 300 }, size =>
    sizedScenario('live-fleet-paced', 'A fleet reconnects at a fixed rate', {}, size),
  ),
]
