import { join } from 'node:path'
import type { FlowResult, FlowSpec } from '../load/flow-spec.ts'
import type { RunningBroker } from '../peers/broker-peer.ts'
import { DelayProxy } from '../peers/delay-proxy.ts'
import { startNode, type StartedNode, ownNode } from '../peers/grapevine.ts'
import { mosquitto, startMosquitto } from '../peers/mosquitto.ts'
import { type CoreRole, scoped, placeOn } from '../scope.ts'
import { acknowledgedWindow, flowFault, pairs, runFlow } from './flow-scenario.ts'
import type { RunContext, Scenario } from './scenario.ts'

const spec: FlowSpec = { ...pairs, qos: 1, window: acknowledgedWindow }
const ROUND_TRIP_MS = 100
/** Messages in flight on a cluster link: the default of both the link's `inflightMax` and the receiver's `mqtt.receiveMax`. */
const LINK_WINDOW = 1024
const LINK_LIMIT = (LINK_WINDOW * 1000) / ROUND_TRIP_MS

const bridgeScenario = (id: string, remoteName: string, remote: StartRemote): Scenario => ({
  id,
  title: `An outbound bridge to ${remoteName} at QoS 1`,
  group: 'bridges',
  against: 'own',
  description:
    `${spec.publishers} publishers on the bridging broker, each to a subscriber on a remote ${remoteName}; ` +
    `${spec.payloadBytes} B, MQTT 5 on the bridge. Grapevine writes its backlog to disk, Mosquitto does not`,
  contestant: 'grapevine',
  beside: mosquitto,
  metrics: [
    { key: 'share', title: 'of Mosquitto’s rate', unit: '%', better: 'higher' },
    { key: 'deliveredPerSecond', title: 'delivered', unit: '/s', better: 'higher' },
    { key: 'mosquittoPerSecond', title: 'Mosquitto', unit: '/s' },
    { key: 'brokerCores', title: 'broker', unit: 'cores' },
    { key: 'mosquittoCores', title: 'Mosquitto', unit: 'cores' },
    { key: 'remoteCores', title: 'remote and load', unit: 'cores' },
    { key: 'mosquittoRemoteCores', title: 'with Mosquitto', unit: 'cores' },
    { key: 'lost', title: 'lost', unit: '' },
  ],
  budgets: [{ kind: 'at-least', value: 100 }],
  async measure(context) {
    const own = await measureBridge(context, remote, (place, port) => {
      const topics = [{ filter: 'bench/#' }]
      const connectors = [{ name: 'remote', type: 'mqtt', urls: [`mqtt://127.0.0.1:${port}`], topics }]
      return startNode({ ...place, id: 'source', configuration: { connectors } })
    })
    const peer = await measureBridge(context, remote, (place, port) =>
      startMosquitto({ ...place, tuneFor: 'throughput' }, [
        'connection remote',
        `address 127.0.0.1:${port}`,
        'bridge_protocol_version mqttv50',
        'topic bench/# out 1',
      ]),
    )
    const { deliveredPerSecond, brokerCores, lost } = own
    const share = (100 * deliveredPerSecond) / peer.deliveredPerSecond
    const fault = flowFault(spec, own) ?? flowFault(spec, peer)
    const metrics = {
      share,
      deliveredPerSecond,
      mosquittoPerSecond: peer.deliveredPerSecond,
      brokerCores,
      mosquittoCores: peer.brokerCores,
      remoteCores: (own.subscriberBrokerCores ?? 0) + own.loadCores,
      mosquittoRemoteCores: (peer.subscriberBrokerCores ?? 0) + peer.loadCores,
      lost,
    }
    return { metrics, fault }
  },
})

const linkScenario: Scenario = {
  id: 'link',
  title: `One link partition, ${ROUND_TRIP_MS} ms round trip`,
  group: 'bridges',
  against: 'own',
  description:
    `${spec.publishers} publishers in one cluster, each to a subscriber in another; QoS 1, ${spec.payloadBytes} B. ` +
    `A window of ${LINK_WINDOW} messages limits the link to ${LINK_LIMIT} messages per second`,
  contestant: 'grapevine',
  metrics: [
    { key: 'share', title: 'of the window limit', unit: '%', better: 'higher' },
    { key: 'deliveredPerSecond', title: 'delivered', unit: '/s', better: 'higher' },
    { key: 'brokerCores', title: 'sender', unit: 'cores' },
    { key: 'subscriberBrokerCores', title: 'receiver', unit: 'cores' },
    { key: 'lost', title: 'lost', unit: '' },
  ],
  budgets: [{ kind: 'at-least', value: 80 }],
  async measure(context) {
    const [east, west] = [await DelayProxy.start(ROUND_TRIP_MS), await DelayProxy.start(ROUND_TRIP_MS)]
    for (const proxy of [east, west]) context.own({ stop: () => proxy.close() })
    const start = (id: string, other: string, via: DelayProxy, on: CoreRole): Promise<StartedNode> => {
      const urls = [`mqtt://127.0.0.1:${via.port}`]
      // SUBACK does not wait for a subscription to cross the link, so `interest: false` is set to forward without a known subscriber.
      const link = { name: other, type: 'link', urls, filters: ['bench/#'], interest: false }
      const configuration = {
        node: { id, cluster: id, dataDir: join(context.directory, id) },
        sessions: { inflightMax: 1000 },
        connectors: [{ ...link, username: id, acceptUser: other }],
      }
      return ownNode(context, configuration, { id, on })
    }
    const receiver = await start('west', 'east', east, 'load')
    west.targetPort = receiver.port
    const sender = await start('east', 'west', west, 'broker')
    east.targetPort = sender.port
    const result = await flowBetween(context, sender, receiver)
    const { deliveredPerSecond, brokerCores, subscriberBrokerCores = 0, lost } = result
    const share = (100 * deliveredPerSecond) / LINK_LIMIT
    const fault = flowFault(spec, result)
    const metrics = { share, deliveredPerSecond, brokerCores, subscriberBrokerCores, lost }
    return { metrics, fault }
  },
}

type Place = { directory: string; core: number | null; signal: AbortSignal }
type StartRemote = (place: Place) => Promise<RunningBroker>

/** Runs the flow over a bridge. The source broker has its own core; the remote broker shares the load's. */
function measureBridge(
  context: RunContext,
  startRemote: StartRemote,
  startSource: (place: Place, remotePort: number) => Promise<RunningBroker>,
): Promise<FlowResult> {
  return scoped(context, async scope => {
    const remote = scope.own(await startRemote(placeOn(scope, 'load')))
    const source = scope.own(await startSource(placeOn(scope, 'broker'), remote.port))
    return await flowBetween(context, source, remote)
  })
}

/** Runs the flow twice and returns the second result. The first run warms up the brokers while the bridge or link connects. */
async function flowBetween(context: RunContext, from: RunningBroker, to: RunningBroker): Promise<FlowResult> {
  await runFlow(context, spec, from, to)
  return runFlow(context, spec, from, to)
}

export const bridgeScenarios: readonly Scenario[] = [
  bridgeScenario('bridge', 'Mosquitto', place => startMosquitto({ ...place, tuneFor: 'throughput' })),
  // A remote Mosquitto can saturate its core before either bridge does. A faster remote broker shows the limits of the bridges themselves.
  bridgeScenario('bridge-grapevine', 'Grapevine', place =>
    // Mosquitto 2.0.11's bridge overshoots Receive Maximum and would be disconnected, so the limit is set beyond the load's window.
    startNode({
      ...place,
      id: 'remote',
      mqtt: { receiveMax: 65_535 },
      configuration: { sessions: { inflightMax: 1000 } },
    }),
  ),
  linkScenario,
]
