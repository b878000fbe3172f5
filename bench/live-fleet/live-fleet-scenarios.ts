import { withoutDrain } from '../mesh/linked-nodes.ts'
import { createCertificate } from '../peers/certificate.ts'
import { etcd } from '../peers/etcd.ts'
import { grapevine } from '../peers/grapevine.ts'
import { mosquitto } from '../peers/mosquitto.ts'
import { peerClusters, type PeerId } from '../peers/peer-clusters.ts'
import { type RunContext, type Scenario, type ScenarioFlags, withFlags } from '../scenarios/scenario.ts'
import { startGrapevines, startMosquittos } from './fleet-brokers.ts'
import { type LiveFleetWorkload, measureLiveFleet } from './measure-live-fleet.ts'

type Variant = Partial<Omit<LiveFleetWorkload, 'devices' | 'rate'>> & { isTls?: true }

type Size = Pick<ScenarioFlags, 'nodes' | 'workers' | 'devices' | 'rate'>

interface EventSetup {
  readonly description: string
  /** Grapevine's settings. `withoutDrain` only shortens the cleanup after a run. */
  readonly configuration: object
  /** The largest share of the devices that one node may have to serve. */
  readonly shareMax: (nodes: number) => number
  /** True if independent Mosquittos are measured too. */
  readonly hasMosquitto?: true
}

const EVENTS: Record<LiveFleetWorkload['event'], EventSetup> = {
  storm: {
    description: 'all connections drop at once',
    configuration: withoutDrain,
    shareMax: nodes => 1 / nodes,
    hasMosquitto: true,
  },
  roam: {
    description: 'all connections drop at once, and every attempt reaches a random node',
    configuration: withoutDrain,
    shareMax: nodes => 1.5 / nodes,
  },
  'index-loss': {
    description:
      'all connections drop at once, and the worker that is dedicated to one node’s retained index is killed',
    configuration: { ...withoutDrain, retained: { sharedIndexMessagesMin: 10 } },
    shareMax: nodes => 1 / nodes,
  },
  kill: {
    description: 'one node is killed',
    configuration: withoutDrain,
    shareMax: nodes => 1 / (nodes - 1),
    hasMosquitto: true,
  },
  stop: { description: 'one node gets SIGTERM', configuration: {}, shareMax: nodes => 1 / (nodes - 1) },
  restart: {
    description: 'the nodes restart in turn, with sessions.onStop: keep',
    configuration: { sessions: { onStop: 'keep' } },
    shareMax: nodes => Math.min(1, 3 / nodes),
  },
}

function liveFleetScenario(id: string, title: string, variant: Variant, devices = 36_000): Scenario {
  return withFlags({ nodes: 3, workers: 1, devices }, size =>
    sizedScenario(id, title, variant, { ...size, rate: Infinity }),
  )
}

function sizedScenario(
  id: string,
  title: string,
  { event = 'storm', cleanSession = false, hasBackend = true, isTls }: Variant,
  { nodes, workers, devices, rate }: Size,
): Scenario {
  const { description, shareMax, hasMosquitto } = EVENTS[event]
  return {
    id,
    title,
    group: 'live-fleets',
    description:
      `${devices} MQTT 3.1.1 devices with ${cleanSession ? 'clean' : 'persistent'} sessions and retained wills on ${nodes} nodes` +
      (workers > 1 ? ` with ${workers} workers each` : '') +
      `, over ${isTls ? 'TLS' : 'TCP'}; ${rate === Infinity ? description : `${rate} connections drop per second`}; ` +
      `Grapevine is a cluster ${event === 'index-loss' ? 'that shares its indexes' : 'with default settings'}` +
      (hasBackend ? ', with a backend' : '') +
      (hasMosquitto ? ', the Mosquittos are independent' : '') +
      '; nothing is pinned',
    metrics: [
      { key: 'seconds', title: 'all back', unit: 's', better: 'lower' },
      { key: 'firstPercentSeconds', title: '1 % back', unit: 's', better: 'lower' },
      { key: 'outageP50Seconds', title: 'outage p50', unit: 's', better: 'lower' },
      { key: 'outageP99Seconds', title: 'outage p99', unit: 's', better: 'lower' },
      { key: 'disconnectedTwice', title: 'disconnected twice', unit: '', better: 'lower' },
      { key: 'disconnectedAgain', title: 'extra disconnects', unit: '', better: 'lower' },
      { key: 'cpuMs', title: 'CPU per device', unit: 'ms', better: 'lower' },
      { key: 'attempts', title: 'attempts', unit: '', better: 'lower' },
      { key: 'timeouts', title: 'timeouts', unit: '', better: 'lower' },
      { key: 'failovers', title: 'failovers', unit: '' },
      { key: 'p99Ms', title: 'established p99', unit: 'ms', better: 'lower' },
      { key: 'storedOnline', title: 'stored online', unit: '' },
      { key: 'rampSeconds', title: 'ramp-up', unit: 's', better: 'lower' },
      { key: 'steadyCores', title: 'steady CPU', unit: 'cores', better: 'lower' },
      { key: 'memoryMib', title: 'memory', unit: 'MiB', better: 'lower' },
    ],
    against: 'brokers',
    startsBrokers: hasMosquitto ? [grapevine.name, mosquitto.name] : [grapevine.name],
    beside: etcd,
    needs: { qos: 1, retained: true, ...(isTls && { tls: true }) },
    openFiles: Math.ceil(devices * shareMax(nodes)) + 1000,
    measure: context =>
      measure(context, { nodes, workers }, isTls === true, {
        devices,
        rate,
        event,
        cleanSession,
        hasBackend,
      }),
  }
}

async function measure(
  context: RunContext,
  { nodes, workers }: Pick<ScenarioFlags, 'nodes' | 'workers'>,
  isTls: boolean,
  workload: LiveFleetWorkload,
) {
  const certificate = isTls ? createCertificate(context.directory) : undefined
  const spec = { nodes, workers, certificate, dedicatedIndexWorker: workload.event === 'index-loss' }
  context.progress(`starting ${nodes} nodes`)
  const brokers =
    context.brokerName === grapevine.name
      ? await startGrapevines(context, spec, EVENTS[workload.event].configuration)
      : await startMosquittos(context, spec)
  return measureLiveFleet(context, workload, brokers)
}

/** A storm without a backend, on a cluster of another broker. */
function peerScenario(peer: PeerId): Scenario {
  const { name, start, requirement } = peerClusters[peer]
  return withFlags({ nodes: 3, devices: 18_000 }, ({ nodes, devices }) => {
    const workload = {
      devices,
      rate: Infinity,
      event: 'storm',
      cleanSession: false,
      hasBackend: false,
      skipsStoredStatuses: true,
    } as const
    const [first, ...others] = sizedScenario(peer, name, workload, { ...workload, nodes, workers: 1 }).metrics
    return {
      id: `live-fleet-${peer}`,
      title: `A fleet reconnects at once to ${name}`,
      group: 'live-fleets',
      description: `${devices} MQTT 3.1.1 devices with persistent sessions and retained wills on ${nodes} ${name} nodes with default settings, over TCP; all connections drop at once; nothing is pinned`,
      metrics: [first, ...others.filter(({ key }) => key !== 'storedOnline' && key !== 'failovers')],
      openFiles: Math.ceil(devices / nodes) + 1000,
      against: 'own',
      contestant: name,
      ...requirement,
      measure: async context =>
        measureLiveFleet(context, workload, { nodes: await start(context, nodes), certificate: undefined }),
    }
  })
}

/** Fleets of devices that time out and retry. */
export const liveFleetScenarios: readonly Scenario[] = [
  liveFleetScenario('live-fleet', 'A fleet reconnects at once', {}),
  liveFleetScenario('live-fleet-clean', 'A fleet reconnects at once, clean sessions', { cleanSession: true }),
  liveFleetScenario('live-fleet-tls', 'A fleet reconnects at once, TLS', { isTls: true }),
  liveFleetScenario('live-fleet-kill', 'A fleet loses a node', { event: 'kill' }),
  liveFleetScenario('live-fleet-roam', 'A fleet reconnects to random nodes', { event: 'roam' }),
  liveFleetScenario('live-fleet-stop', 'A node stops under a fleet', { event: 'stop' }),
  liveFleetScenario('live-fleet-stop-clean', 'A node stops under a fleet, clean sessions', {
    event: 'stop',
    cleanSession: true,
  }),
  liveFleetScenario('live-fleet-restart', 'A rolling restart under a fleet', { event: 'restart' }, 18_000),
  withFlags({ nodes: 3, workers: 3, devices: 18_000 }, size =>
    sizedScenario(
      'live-fleet-index-loss',
      'A fleet reconnects while an index worker fails',
      { event: 'index-loss' },
      { ...size, rate: Infinity },
    ),
  ),
  withFlags({ nodes: 3, workers: 1, devices: 18_000, rate: 300 }, size =>
    sizedScenario('live-fleet-paced', 'A fleet reconnects at a fixed rate', { hasBackend: false }, size),
  ),
  peerScenario('nats'),
  peerScenario('rabbitmq'),
  peerScenario('rmqtt'),
]
