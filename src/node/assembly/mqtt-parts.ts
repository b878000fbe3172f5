/** Third phase of a broker's assembly: the MQTT core, with its retained messages and the two features that it calls: bans and queues. */
import { Bans } from '../../bans/bans.ts'
import { BatchSender } from '../../../routing/retained/batch-sender.ts'
import { TopicTreeRetainedIndex } from '../../../routing/retained/retained-index.ts'
import { RetainedPlacement } from '../../../routing/retained/retained-placement.ts'
import { RetainedSync } from '../../../routing/retained/retained-sync.ts'
import { InboundLinks } from '../../mqtt/bridges/inbound-links.ts'
import { MqttBroker } from '../../mqtt/mqtt-broker.ts'
import type { BrokerOptions, BrokerPorts } from '../broker-ports.ts'
import { ClientEventRelay } from '../events/client-event-relay.ts'
import { ClientHistory } from '../operator/client-history.ts'
import { BrokerQueues } from '../../queues/broker-queues.ts'
import type { ClusterParts } from './cluster-parts.ts'
import type { RoutingParts } from './routing-parts.ts'

export type MqttParts = Readonly<ReturnType<typeof assembleMqtt>>

export function assembleMqtt(
  ports: BrokerPorts,
  options: BrokerOptions,
  { context, coordinator, timeline }: ClusterParts,
  { secret, localIndex, remoteIndex, interest, forwarder, router }: RoutingParts,
) {
  const { clock, random, logger, room, journal, transport } = ports
  const { nodeId, cluster, retained } = options
  const retainedPlacement = new RetainedPlacement(
    { transport, journal, clock, logger },
    { nodeId, cluster, inlineBytesMax: retained.inlineBytesMax, intervalMs: retained.digestIntervalMs },
  )
  const bans = new Bans({ ...context, disconnect: matches => mqtt.sessions.disconnectMatching(matches) })
  const offlineIncarnations = (): readonly number[] =>
    forwarder.peers.awayNodes.map(offline => coordinator.knownNodes.incarnationOf(offline) ?? 0)
  const queues = new BrokerQueues({
    ...context,
    mqtt: () => mqtt,
    barrier: interest,
    configured: options.declared ?? [],
    growth: { router, local: localIndex, remote: remoteIndex, forwarder, offlineIncarnations },
  })
  const links = new InboundLinks({
    ...{ nodeId, cluster, clock, index: localIndex },
    queues: () => queues.records.all(),
    nodes: () => [...coordinator.members.map(member => member.nodeId), ...forwarder.peers.awayNodes],
    isClusterComplete: () =>
      coordinator.mayAcknowledge() &&
      forwarder.peers.awayNodes.length === 0 &&
      coordinator.members.every(member => member.nodeId === nodeId || transport.isUp(member.nodeId)),
  })
  const history = new ClientHistory(clock)
  const events = new ClientEventRelay(history, ports.events)
  const mqtt: MqttBroker = new MqttBroker(
    {
      ...{ events, clock, timeline, random, logger, room, journal, router, forwarder, bans, links },
      interest: links.tap(interest),
      shedding: ports.shedding,
      retainedJournal: ports.retainedJournal,
      retainedPayloads: retainedPlacement,
      access: ports.access,
      heapBytes: ports.heapBytes,
      retainedIndex: new TopicTreeRetainedIndex(secret),
      ownership: coordinator,
      index: localIndex,
      barrier: interest,
      queues: queues.clients,
      storesWillIdentity: () => transport.capabilities.outdated('identity').length === 0,
    },
    options.mqtt,
  )
  // These parts are built before the MQTT core, which depends on them, so their references to it are set only now.
  events.presence = mqtt.presence
  retainedPlacement.serve(mqtt.retained)
  coordinator.serve(mqtt.sessions)
  forwarder.retainIn({ apply: entry => mqtt.retained.applyForwarded(entry) })
  forwarder.waitFor(mqtt.slow)
  const replication = { transport, replica: mqtt.retained, placement: retainedPlacement, clock, timeline }
  const retainedBatches = new BatchSender(
    {
      ...replication,
      interestedIn: router.interestedIn,
      isResponsive: peer => forwarder.peers.isResponsive(peer),
    },
    nodeId,
    ports.replication?.replicaCount,
  )
  router.retained = retainedBatches
  interest.mayConfirm = (peer, confirm) => retainedBatches.flushMatching(peer, confirm)
  const retainedSync = new RetainedSync(
    { ...replication, batches: retainedBatches, journal, logger },
    retained,
  )
  return {
    clientEvents: events,
    ...{ retainedPlacement, retainedBatches, retainedSync },
    ...{ bans, queues, links, history, mqtt },
  }
}
