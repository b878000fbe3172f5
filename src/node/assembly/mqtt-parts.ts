/** Third phase of a broker's assembly: the MQTT core, with its retained messages and the two features that it calls: bans and queues. */
import { Bans } from '../../bans/bans.ts'
import { TopicTreeRetainedIndex } from '../../../routing/retained/retained-index.ts'
import { RetainedPlacement } from '../../../routing/retained/retained-placement.ts'
import { InboundLinks } from '../../mqtt/bridges/inbound-links.ts'
import { MqttBroker } from '../../mqtt/mqtt-broker.ts'
import type { BrokerOptions, BrokerPorts } from '../broker-ports.ts'
import { ClientEventRelay } from '../events/client-event-relay.ts'
import { noReceipts, ReceiptReporter } from '../events/receipt-reporter.ts'
import { ClientHistory } from '../operator/client-history.ts'
import { BrokerQueues } from '../../queues/broker-queues.ts'
import type { ClusterParts } from './cluster-parts.ts'
import { assembleRetained } from './retained-parts.ts'
import type { RoutingParts } from './routing-parts.ts'
import { willStorageOf } from './will-parts.ts'

export type MqttParts = Readonly<ReturnType<typeof assembleMqtt>>

/** The parts of the first three phases. */
export type CoreParts = ClusterParts & RoutingParts & MqttParts

export function assembleMqtt(
  ports: BrokerPorts,
  options: BrokerOptions,
  clusterParts: ClusterParts,
  routing: RoutingParts,
) {
  const { context, coordinator, timeline, diskShare } = clusterParts
  const { secret, localIndex, remoteIndex, interest, forwarder, router } = routing
  const { clock, random, logger, room, journal, transport } = ports
  const { nodeId, cluster } = options
  const { inlineBytesMax, digestIntervalMs: intervalMs } = options.retained
  const placement = new RetainedPlacement(ports, { nodeId, cluster, inlineBytesMax, intervalMs })
  const bans = new Bans({ ...context, disconnect: matches => mqtt.sessions.disconnectMatching(matches) })
  const offlineIncarnations = (): readonly number[] =>
    forwarder.peers.offlineNodes.map(offline => coordinator.knownNodes.lastOf(offline)?.incarnation ?? 0)
  const queues = new BrokerQueues({
    ...context,
    mqtt: () => mqtt,
    barrier: interest,
    diskShare,
    configured: options.declared ?? [],
    webhooks: ports.webhooks,
    routing: { router, local: localIndex, remote: remoteIndex, forwarder, offlineIncarnations },
  })
  const links = new InboundLinks({
    nodeId,
    cluster,
    clock,
    index: localIndex,
    onUsersChanged: () => localIndex.clearMatchCache(),
    queues: () => queues.records.all(),
    nodes: () => [...coordinator.members.map(member => member.nodeId), ...forwarder.peers.offlineNodes],
    isClusterComplete: () =>
      coordinator.mayAcknowledge() &&
      forwarder.peers.offlineNodes.length === 0 &&
      coordinator.members.every(member => member.nodeId === nodeId || transport.isUp(member.nodeId)),
  })
  const history = new ClientHistory(clock)
  const events = new ClientEventRelay(history, ports.events)
  const receipts = new ReceiptReporter({
    clock,
    discards: routing.localRouter.discards,
    listener: ports.receipts ?? noReceipts,
  })
  const mqtt: MqttBroker = new MqttBroker(
    {
      events,
      receipts,
      clock,
      timeline,
      random,
      logger,
      room,
      diskShare,
      discards: routing.localRouter.discards,
      journal,
      router,
      forwarder,
      bans,
      links,
      interest: links.tap(interest),
      admission: ports.admission,
      storeSize: ports.storeSize,
      retainedJournal: ports.retainedJournal,
      retainedPayloads: placement,
      access: ports.access,
      heapBytes: ports.heapBytes,
      retainedIndex: new TopicTreeRetainedIndex(secret),
      ownership: coordinator.ownership,
      index: localIndex,
      barrier: interest,
      queues: queues.clients,
      clockSync: clusterParts.clockSync,
      willStorage: willStorageOf(ports, coordinator, options),
    },
    options.mqtt,
  )
  // These parts are built before the MQTT core, which depends on them, so their references to it are set only now.
  events.presence = mqtt.presence
  coordinator.ownership.serve(mqtt.sessions)
  forwarder.receiver.backPressure = mqtt.slow
  const parts = { ...clusterParts, ...routing, mqtt, placement }
  const retainedReplication = assembleRetained(ports, options, parts)
  return { clientEvents: events, receipts, retainedReplication, bans, queues, links, history, mqtt }
}
