/** Third phase of a broker's assembly: the MQTT core, with its retained messages and the two features that it calls: bans and queues. */
import { Bans } from '../../bans/bans.ts'
import { BatchSender } from '../../../routing/retained/batch-sender.ts'
import { TopicTreeRetainedIndex } from '../../../routing/retained/retained-index.ts'
import { RetainedPlacement } from '../../../routing/retained/retained-placement.ts'
import { RetainedSync } from '../../../routing/retained/retained-sync.ts'
import { SharedIndex } from '../../../routing/retained/sharing/shared-index.ts'
import { readsRetained } from '../../../core/ports/bridges.ts'
import { deliverLate } from '../../mqtt/retained/late-delivery.ts'
import { InboundLinks } from '../../mqtt/bridges/inbound-links.ts'
import { MqttBroker } from '../../mqtt/mqtt-broker.ts'
import type { BrokerOptions, BrokerPorts } from '../broker-ports.ts'
import { ClientEventRelay } from '../events/client-event-relay.ts'
import { ClientHistory } from '../operator/client-history.ts'
import { BrokerQueues } from '../../queues/broker-queues.ts'
import type { ClusterParts } from './cluster-parts.ts'
import type { RoutingParts } from './routing-parts.ts'
import { willStorageOf } from './will-parts.ts'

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
      admission: ports.admission,
      retainedJournal: ports.retainedJournal,
      retainedPayloads: retainedPlacement,
      access: ports.access,
      heapBytes: ports.heapBytes,
      retainedIndex: new TopicTreeRetainedIndex(secret),
      ownership: coordinator.ownership,
      index: localIndex,
      barrier: interest,
      queues: queues.clients,
      willStorage: willStorageOf(ports, coordinator, nodeId),
    },
    options.mqtt,
  )
  // These parts are built before the MQTT core, which depends on them, so their references to it are set only now.
  events.presence = mqtt.presence
  retainedPlacement.serve(mqtt.retained)
  coordinator.ownership.serve(mqtt.sessions)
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
  const retainedSync = new RetainedSync(
    { ...replication, batches: retainedBatches, journal, logger },
    retained,
  )
  const late = { index: localIndex, clock, retained: mqtt.retained }
  const sharedIndex = new SharedIndex(
    {
      ...{ ...replication, journal, logger, secret, batches: retainedBatches, sync: retainedSync },
      flushes: forwarder.flushes,
      interestedIn: router.interestedIn,
      hasSubscriber: topic => localIndex.match(topic, false).length > 0,
      deliverLate: (entry, source) => deliverLate(late, entry, source),
      featureNeedingIndex: () => featureNeedingIndex(ports, options, queues),
      announce: retainedRole => coordinator.presence.describe({ retainedRole }),
    },
    {
      nodeId,
      worker: workerKindOf(options),
      messagesMin: retained.sharedIndexMessagesMin,
      limit: { count: options.mqtt.retainedMessagesMax, byteCount: options.mqtt.retainedBytesMax },
    },
  )
  router.retained = retainedSync.sharing = mqtt.retained.sharing = sharedIndex
  forwarder.retainIn(sharedIndex)
  interest.mayConfirm = (peer, confirm) => sharedIndex.flushMatching(peer, confirm)
  return {
    clientEvents: events,
    ...{ retainedPlacement, retainedBatches, retainedSync, sharedIndex },
    ...{ bans, queues, links, history, mqtt },
  }
}

function workerKindOf({ nodeId, configuredId = nodeId, workers, standIn }: BrokerOptions) {
  if (standIn !== undefined) return 'promoted'
  if (workers?.length === 1) return 'retiring'
  return workers === undefined || workers[0] === configuredId ? 'first' : 'additional'
}

/** Tenant quotas, bridges and links look up retained messages synchronously, on any worker. */
function featureNeedingIndex(
  { users }: BrokerPorts,
  { coordination }: BrokerOptions,
  queues: BrokerQueues,
): string | undefined {
  if (coordination.store === 'embedded') return 'the node is not part of a cluster'
  if (users !== undefined && users.tenants.active.size + users.tenants.deleting.size > 0)
    return 'the cluster has tenants'
  const hasBridge = [...queues.records.all()].some(({ connector }) => readsRetained(connector))
  return hasBridge ? 'the cluster has a bridge or a cluster link' : undefined
}
